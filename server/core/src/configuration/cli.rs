//! The command line, which follows Redis.

use ferrokit_engine::Result;

use super::settings::load::{refused, variable};
use super::settings::words::split_line;
use super::settings::{Row, Settings, row};

/// What a command line asks for.
#[derive(Debug, PartialEq, Eq)]
pub enum Invocation {
    /// `--help`
    Help,
    /// `--version`
    Version,
    /// `--engines`
    Engines,
    /// Run the server.
    Serve(CommandLine),
}

/// The command line of a server to run.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct CommandLine {
    /// The configuration file.
    pub file: Option<String>,
    /// Whether standard input holds more parameters.
    pub reads_input: bool,
    /// Parameters, each with its words.
    pub lines: Vec<Vec<Vec<u8>>>,
}

/// Reads the arguments behind the program's name.
///
/// # Errors
/// `InvalidArgument` for an argument that is not an option.
pub fn parse(arguments: &[Vec<u8>]) -> Result<Invocation> {
    match arguments.first().map(Vec::as_slice) {
        Some(b"-h" | b"--help") => return Ok(Invocation::Help),
        Some(b"-v" | b"-V" | b"--version") => return Ok(Invocation::Version),
        Some(b"--engines") => return Ok(Invocation::Engines),
        _ => {}
    }
    let mut line = CommandLine::default();
    let mut rest = arguments;
    if let Some((first, others)) = rest.split_first()
        && !first.starts_with(b"-")
    {
        line.file = Some(String::from_utf8_lossy(first).into_owned());
        rest = others;
    }
    if let Some((b"-", others)) = rest.split_last().map(|(last, others)| (last.as_slice(), others))
    {
        line.reads_input = true;
        rest = others;
    }
    line.lines = lines(rest)?;
    Ok(Invocation::Serve(line))
}

/// Returns one line per option. A word that begins with `--` is the value of an option that has
/// none yet, so a value may begin with `--`. Only `--save` may have no value.
fn lines(arguments: &[Vec<u8>]) -> Result<Vec<Vec<Vec<u8>>>> {
    let mut lines: Vec<Vec<Vec<u8>>> = Vec::new();
    let mut awaits_value = false;
    for (index, argument) in arguments.iter().enumerate() {
        let shown = String::from_utf8_lossy(argument);
        let Some(option) = argument.strip_prefix(b"--").filter(|_| !awaits_value) else {
            let stray =
                || refused(format!("'{shown}' is no option; ferrokit-server --help lists them"));
            lines.last_mut().ok_or_else(stray)?.push(argument.clone());
            awaits_value = false;
            continue;
        };
        let words = split_option(option).ok_or_else(|| {
            refused(format!("'{shown}': a quote is not closed, or not at the end"))
        })?;
        let is_save = option.eq_ignore_ascii_case(b"save");
        awaits_value = words.len() == 1;
        lines.push(words);
        let next = arguments.get(index + 1);
        if is_save && next.is_none_or(|next| next.starts_with(b"--")) {
            lines.last_mut().into_iter().for_each(|line| line.push(Vec::new()));
            awaits_value = false;
        }
    }
    Ok(lines)
}

/// The words of an option: its name, and its value if both are in one argument.
fn split_option(option: &[u8]) -> Option<Vec<Vec<u8>>> {
    let equals = option.iter().position(|byte| *byte == b'=');
    if let Some((name, value)) = equals.and_then(|at| option.split_at_checked(at))
        && (row(name).is_some() || super::settings::unsupported::find_absent(name).is_some())
    {
        return Some(vec![name.to_vec(), value.get(1..).unwrap_or_default().to_vec()]);
    }
    split_line(option)
}

/// What the help says about a parameter: its purpose, its default and its variable.
pub fn explain(row: &Row, defaults: &Settings) -> String {
    let default = String::from_utf8_lossy(&defaults.show(row)).into_owned();
    let default = if default.is_empty() { "none" } else { &default };
    format!("{} [default: {default}] [env: {}]", row.doc, variable(row.name))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines_of(arguments: &[&str]) -> Vec<Vec<String>> {
        let arguments: Vec<Vec<u8>> = arguments.iter().map(|it| it.as_bytes().to_vec()).collect();
        let Invocation::Serve(line) = parse(&arguments).unwrap() else { panic!("not serving") };
        let text = |word: Vec<u8>| String::from_utf8(word).unwrap();
        line.lines.into_iter().map(|line| line.into_iter().map(text).collect()).collect()
    }

    #[test]
    fn options_take_words_in_the_manner_of_redis() {
        for (arguments, lines) in [
            (&["--port", "1"][..], &["port 1"][..]),
            (&["--port=1", "--save", ""], &["port 1", "save "]),
            (&["--save", "--port", "1"], &["save ", "port 1"]),
            (&["--port", "1", "--save"], &["port 1", "save "]),
            (&["--bind", "1.1.1.1", "2.2.2.2", "--port", "1"], &["bind 1.1.1.1 2.2.2.2", "port 1"]),
            (&["--port 1", "--logfile 'a b'"], &["port 1", "logfile a b"]),
            (&["--logfile", "--x", "--port", "1"], &["logfile --x", "port 1"]),
            (&["--port", "--loglevel", "verbose"], &["port --loglevel verbose"]),
        ] {
            let got: Vec<String> = lines_of(arguments).iter().map(|it| it.join(" ")).collect();
            assert_eq!(got, lines, "{arguments:?}");
        }
    }

    #[test]
    fn a_file_comes_first_and_standard_input_last() {
        let of = |words: &[&str]| {
            let words: Vec<Vec<u8>> = words.iter().map(|it| it.as_bytes().to_vec()).collect();
            match parse(&words).unwrap() {
                Invocation::Serve(line) => (line.file, line.reads_input, line.lines.len()),
                other => panic!("{other:?}"),
            }
        };
        assert_eq!(of(&[]), (None, false, 0));
        assert_eq!(of(&["-"]), (None, true, 0));
        assert_eq!(of(&["a.conf", "--port", "1", "-"]), (Some("a.conf".to_owned()), true, 1));
        assert!(parse(&[b"a.conf".to_vec(), b"b".to_vec()]).is_err());
        assert!(parse(&[b"--port 'x".to_vec()]).is_err());
    }
}
