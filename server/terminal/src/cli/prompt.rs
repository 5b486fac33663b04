//! The interactive prompt.

use std::io;
use std::ops::ControlFlow;
use std::thread;

use rustix::termios::{self, OptionalActions};
use rustyline::error::ReadlineError;
use rustyline::history::MemHistory;
use rustyline::{CompletionType, Config, Editor};
use signal_hook::consts::{SIGHUP, SIGQUIT, SIGTERM};
use signal_hook::iterator::Signals;

use super::assistant::Assistant;
use super::catalog::Catalog;
use super::command::Command;
use super::history::{self, History};
use super::printer::write;
use super::session::{Outcome, Session};
use crate::client::Interrupt;
use crate::error::{Error, Result};
use crate::{escape, tell};

const HELP: &str = "\
help COMMAND   describes a command, such as `help set`
help @GROUP    lists the commands of a group, such as `help @hash`
clear          clears the screen
exit           ends the program, as do quit and Ctrl-D
Tab completes a word, Ctrl-R searches the history, and Ctrl-C stops a command.
";
const BRACKETED_PASTE_OFF: &[u8] = b"\x1b[?2004l";

struct Prompt {
    editor: Editor<Assistant, MemHistory>,
    history: Option<History>,
    session: Session,
}

pub(super) fn run(session: Session, interrupt: &Interrupt) -> Result<()> {
    interrupt
        .catch_ctrl_c()
        .and_then(|()| restore_terminal_at_signal())
        .map_err(Error::Terminal)?;
    let editor = editor().map_err(editor_failure)?;
    let mut prompt = Prompt { editor, history: None, session };
    prompt.load_history();
    prompt.load_catalog();
    loop {
        let text = match prompt.read() {
            Ok(text) => text,
            Err(ReadlineError::Interrupted) => continue,
            Err(ReadlineError::Eof) => return Ok(()),
            Err(error) => return Err(editor_failure(error)),
        };
        interrupt.clear();
        // A paste may have several lines. A failure drops the rest, which may be of a transaction.
        match text.lines().try_for_each(|line| prompt.obey(line)) {
            ControlFlow::Continue(()) => {}
            ControlFlow::Break(Ok(())) => return Ok(()),
            ControlFlow::Break(Err(error @ Error::Terminal(_))) => return Err(error),
            // This ends the line on which the terminal has echoed ^C.
            ControlFlow::Break(Err(Error::Interrupted)) => tell(""),
            ControlFlow::Break(Err(error)) => tell(format_args!("Error: {error}")),
        }
    }
}

impl Prompt {
    fn read(&mut self) -> rustyline::Result<String> {
        let prompt = self.session.prompt();
        if let Some(assistant) = self.editor.helper_mut() {
            assistant.prompt_columns = prompt.len();
        }
        self.editor.readline(&prompt)
    }

    fn obey(&mut self, line: &str) -> ControlFlow<Result<()>> {
        let command = Command::parse(line.as_bytes());
        self.remember(line, command.as_ref().ok());
        let outcome = match command {
            Ok(command) if command.is("quit") || command.is("exit") => {
                return ControlFlow::Break(Ok(()));
            }
            Ok(command) if command.words().is_empty() => Ok(()),
            Ok(command) if command.is("clear") => {
                self.editor.clear_screen().map_err(editor_failure)
            }
            Ok(command) if command.is("help") => self.help(command.arguments()),
            Ok(command) => self.execute(&command),
            Err(error) => Err(error),
        };
        if outcome.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(outcome) }
    }

    fn execute(&mut self, command: &Command) -> Result<()> {
        let is_login = command.is("auth") || command.is("hello");
        if self.session.execute(command)? == Outcome::Answered && is_login {
            self.load_catalog();
        }
        Ok(())
    }

    fn help(&self, topic: &[Vec<u8>]) -> Result<()> {
        if topic.is_empty() {
            return write(HELP.as_bytes());
        }
        let catalog = self.editor.helper().map(|it| &it.catalog).filter(|it| !it.is_empty());
        let catalog = catalog.ok_or_else(|| Error::usage("the server has refused COMMAND DOCS"))?;
        match catalog.help(topic).as_str() {
            "" => Err(Error::usage("the server has no such command or group")),
            text => write(text.as_bytes()),
        }
    }

    fn load_catalog(&mut self) {
        if let Some(assistant) = self.editor.helper_mut().filter(|it| it.catalog.is_empty())
            && let Some(docs) = self.session.command_docs()
        {
            assistant.catalog = Catalog::new(&docs);
        }
    }

    fn load_history(&mut self) {
        let Some(path) = History::path() else { return };
        match History::open(&path) {
            Ok((history, lines)) => {
                self.history = Some(history);
                for line in lines {
                    let _ = self.editor.add_history_entry(line);
                }
            }
            Err(error) => {
                let path = escape::text(path.as_os_str().as_encoded_bytes());
                tell(format_args!("Warning: cannot keep the history in {path}: {error}"));
            }
        }
    }

    /// A malformed line can be recalled and corrected, but may hide a password, and so is not saved.
    fn remember(&mut self, line: &str, command: Option<&Command>) {
        if command.is_some_and(Command::may_have_secret) {
            return;
        }
        let is_new = self.editor.add_history_entry(line).unwrap_or(false);
        if let Some(history) = self.history.as_mut().filter(|_| is_new && command.is_some())
            && let Err(error) = history.append(line)
        {
            tell(format_args!("Warning: cannot save the history: {error}"));
            self.history = None;
        }
    }
}

fn editor() -> rustyline::Result<Editor<Assistant, MemHistory>> {
    let config = Config::builder()
        .max_history_size(history::LINES_MAX)?
        .completion_type(CompletionType::List)
        .completion_show_all_if_ambiguous(true)
        .build();
    let history = MemHistory::with_config(&config);
    let mut editor = Editor::with_history(config, history)?;
    editor.set_helper(Some(Assistant::default()));
    Ok(editor)
}

fn editor_failure(error: ReadlineError) -> Error {
    Error::Terminal(io::Error::other(error))
}

/// The editor keeps the terminal in raw mode while it waits, and a signal would leave it so.
fn restore_terminal_at_signal() -> io::Result<()> {
    let original = termios::tcgetattr(io::stdin())?;
    let mut signals = Signals::new([SIGTERM, SIGHUP, SIGQUIT])?;
    let restore = move || {
        let Some(signal) = signals.forever().next() else { return };
        let is_editing = termios::tcgetattr(io::stdin())
            .is_ok_and(|present| present.local_modes != original.local_modes);
        if is_editing {
            let _ = termios::tcsetattr(io::stdin(), OptionalActions::Now, &original);
            let _ = rustix::io::write(io::stdout(), BRACKETED_PASTE_OFF);
        }
        let _ = signal_hook::low_level::emulate_default_handler(signal);
    };
    thread::Builder::new().name("signals".into()).spawn(restore).map(drop)
}
