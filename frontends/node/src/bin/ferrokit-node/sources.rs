//! Merges the sources of the node's options: flags count for more than the environment, and that for
//! more than the file.
//!
//! Variables and lines of the file become flags in front of those of the command line. So an option
//! is declared and parsed in one place.

use std::collections::HashMap;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use clap::{Args, Command, FromArgMatches};
use ferrokit_service::{config_file, toml};

use crate::Outcome;
use crate::options::Options;

/// No parameter of `ferrokit-server` begins with `node-`, so the two can share an environment.
const VARIABLE_PREFIX: &str = "FERROKIT_NODE_";
/// The options that may be arrays in the file.
const LISTS: [&str; 3] = ["listen", "join", "roles"];

/// The options of this process. `file` is the configuration file that its command line names. The
/// command line may begin with a `subcommand`, which has further flags.
pub(crate) fn merge(
    file: Option<PathBuf>,
    subcommand: Option<fn(Command) -> Command>,
) -> Outcome<Options> {
    let command = Options::augment_args(Command::new("ferrokit-node"))
        .no_binary_name(true)
        .disable_help_flag(true)
        .args_override_self(true);
    let mut flags = match file.or_else(|| from_environment("config").map(PathBuf::from)) {
        Some(path) => flags_of_file(&command, &path)?,
        None => Vec::new(),
    };
    for name in names(&command) {
        if let Some(value) = from_environment(name) {
            let flag = flag(&command, name, &value);
            flags.push(flag.map_err(|why| format!("{}: {why}", variable(name)))?);
        }
    }
    flags.extend(std::env::args_os().skip(1 + usize::from(subcommand.is_some())));
    let command = subcommand.unwrap_or(std::convert::identity)(command);
    Ok(Options::from_arg_matches(&command.try_get_matches_from(flags)?)?)
}

/// The variable of an option. An empty one counts as absent, as in templates of containers.
pub(crate) fn from_environment(name: &str) -> Option<OsString> {
    std::env::var_os(variable(name)).filter(|value| !value.is_empty())
}

/// The variables that have the node's prefix and name no option.
pub(crate) fn unknown_variables() -> Vec<String> {
    let command = Options::augment_args(Command::new("ferrokit-node"));
    let known: Vec<String> = names(&command).chain(["config", "url"]).map(variable).collect();
    std::env::vars_os()
        .map(|(name, _)| name.to_string_lossy().into_owned())
        .filter(|name| name.starts_with(VARIABLE_PREFIX) && !known.contains(name))
        .collect()
}

/// The content of a text file that `option` names, without a byte-order mark.
pub(crate) fn read(option: &str, path: &Path) -> Outcome<Vec<u8>> {
    let name = format!("--{option} {}", path.display());
    let text = config_file::read(path).map_err(|error| format!("{name}: {error}"))?;
    Ok(config_file::content(&name, &text)?.to_vec())
}

/// The tokens of a file, one on each line. There is at least one. Errors do not show them.
pub(crate) fn tokens(option: &str, path: &Path) -> Outcome<Vec<String>> {
    let tokens = parse_tokens(&read(option, path)?);
    Ok(tokens.map_err(|why| format!("--{option} {}: {why}", path.display()))?)
}

pub(crate) fn parse_tokens(text: &[u8]) -> Result<Vec<String>, &'static str> {
    let tokens: Vec<&[u8]> = ferrokit_service::encoding::lines(text)
        .map(<[u8]>::trim_ascii)
        .filter(|line| !line.is_empty() && !line.starts_with(b"#"))
        .collect();
    if tokens.is_empty() || !tokens.iter().all(|token| token.iter().all(u8::is_ascii_graphic)) {
        return Err("it must hold a token on each line, in printable ASCII without spaces");
    }
    Ok(tokens.iter().map(|token| String::from_utf8_lossy(token).into_owned()).collect())
}

fn variable(name: &str) -> String {
    config_file::variable(VARIABLE_PREFIX, name)
}

fn names(command: &Command) -> impl Iterator<Item = &str> {
    command.get_arguments().filter_map(|it| it.get_long()).filter(|name| *name != "config")
}

fn flags_of_file(command: &Command, path: &Path) -> Outcome<Vec<OsString>> {
    let file = path.display().to_string();
    let mut flags = Vec::new();
    let mut lines = HashMap::new();
    for (line, words) in toml::lines(&file, &read("config", path)?)? {
        let Some((name, values)) = words.split_first() else { continue };
        let name = String::from_utf8_lossy(name).into_owned();
        let earlier = lines.insert(name.clone(), line);
        let flag = match (values, earlier) {
            _ if !names(command).any(|known| known == name) => {
                Err("unknown option; ferrokit-node --help lists them".to_owned())
            }
            (_, Some(earlier)) => Err(format!("line {earlier} sets it too")),
            // `true` and `false` arrive as these words, which would otherwise name a file.
            ([value], _) if value == b"yes" || value == b"no" => {
                Err("it is no switch; give it a value, or leave it out".to_owned())
            }
            ([value], _) => flag(command, &name, OsStr::from_bytes(value)),
            _ if LISTS.contains(&name.as_str()) => {
                flag(command, &name, OsStr::from_bytes(&values.join(&b',')))
            }
            _ => Err("it takes one value".to_owned()),
        };
        flags.push(flag.map_err(|why| format!("{file}, line {line}: {name}: {why}"))?);
    }
    Ok(flags)
}

/// `--name=value`. It is parsed alone first, so that the caller can name the source of an error.
fn flag(command: &Command, name: &str, value: &OsStr) -> Result<OsString, String> {
    let mut flag = OsString::from(format!("--{name}="));
    flag.push(value);
    command.clone().try_get_matches_from([flag.clone()]).map_err(|error| {
        let text = error.to_string();
        let lines: Vec<&str> =
            text.lines().take_while(|it| !it.is_empty()).map(str::trim).collect();
        lines.join(" ").trim_start_matches("error: ").to_owned()
    })?;
    Ok(flag)
}
