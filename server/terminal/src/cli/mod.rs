//! `cli`: takes commands from the arguments, the standard input or a prompt, and prints the replies.

mod assistant;
mod catalog;
mod command;
mod format;
mod history;
mod printer;
mod prompt;
mod session;
mod syntax;

use std::io::{self, BufRead, IsTerminal, Read};
use std::process::ExitCode;

use self::command::Command;
use self::printer::{Printer, Style};
use self::session::{Outcome, Session};
use crate::arguments::Arguments;
use crate::client::{Interrupt, Options};
use crate::error::{Error, Result};

const HELP: &str = "\
Sends commands to a server, and prints its replies.

Usage: ferrokit-server cli [OPTION...] [COMMAND [ARGUMENT...]]

Without a command, it shows a prompt, or reads a command from each line of the
standard input. The exit code is 1 after an error reply or a failed connection.

Options:
  -c                   follows the redirects of a cluster
  -2, -3               speaks RESP2 (default) or RESP3
  -x                   takes the standard input as the last argument
  -e                   stops reading the standard input at the first error
  --raw                prints bare values (default if the output is no terminal)
  --no-raw             prints types and quotes
  --help               shows this text
";

/// The most that is read as one line or one argument. A server takes half as much by default.
const INPUT_BYTES_MAX: u64 = 1 << 30;

#[derive(Default)]
struct Flags {
    follows_redirects: bool,
    is_resp3: bool,
    appends_input: bool,
    stops_at_error: bool,
    style: Option<Style>,
}

pub(crate) fn run(mut arguments: Arguments) -> Result<ExitCode> {
    let mut options = Options::default();
    let mut flags = Flags::default();
    while let Some(option) = arguments.next_option() {
        match option.as_str() {
            "--help" => return crate::show_help(HELP),
            "-c" => flags.follows_redirects = true,
            "-2" => flags.is_resp3 = false,
            "-3" => flags.is_resp3 = true,
            "-x" => flags.appends_input = true,
            "-e" => flags.stops_at_error = true,
            "--raw" => flags.style = Some(Style::Raw),
            "--no-raw" => flags.style = Some(Style::Typed),
            other => options.take(other, &mut arguments)?,
        }
    }
    let mut words = arguments.rest();
    let has_prompt = words.is_empty() && io::stdin().is_terminal();
    if flags.appends_input && words.is_empty() {
        return Err(Error::usage("-x needs a command"));
    }
    if flags.stops_at_error && has_prompt {
        return Err(Error::usage("-e does not apply to the prompt"));
    }
    let mut target = options.into_target()?;
    target.is_resp3 = flags.is_resp3;
    let interrupt = Interrupt::default();
    let printer = Printer::new(flags.style, has_prompt);
    let mut session = Session::open(target, interrupt.clone(), printer, flags.follows_redirects)?;
    if has_prompt {
        return prompt::run(session, &interrupt).map(|()| ExitCode::SUCCESS);
    }
    if flags.appends_input {
        words.push(read_input(|input, bytes| input.read_to_end(bytes))?);
    }
    let outcome = match words.is_empty() {
        true => run_lines(&mut session, flags.stops_at_error)?,
        false => session.execute(&Command::new(words))?,
    };
    Ok(if outcome == Outcome::Refused { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

/// A malformed line or a lost connection ends the run, because later lines may rely on earlier ones.
fn run_lines(session: &mut Session, stops_at_error: bool) -> Result<Outcome> {
    let mut worst = Outcome::Answered;
    for number in 1_u64.. {
        let line = read_input(|input, line| input.read_until(b'\n', line))?;
        if line.is_empty() {
            break;
        }
        let command = Command::parse(&line)
            .map_err(|error| Error::usage(format!("line {number}: {error}")))?;
        if command.is("quit") || command.is("exit") {
            break;
        }
        if !command.words().is_empty() && session.execute(&command)? == Outcome::Refused {
            worst = Outcome::Refused;
            if stops_at_error {
                break;
            }
        }
    }
    Ok(worst)
}

fn read_input(
    read: impl FnOnce(&mut dyn BufRead, &mut Vec<u8>) -> io::Result<usize>,
) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut input = io::stdin().lock().take(INPUT_BYTES_MAX);
    read(&mut input, &mut bytes).map_err(Error::Terminal)?;
    if input.limit() == 0 { Err(Error::usage("the input has 1 GiB or more")) } else { Ok(bytes) }
}
