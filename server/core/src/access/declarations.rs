//! Users in the ACL file: one line `user NAME RULE...` for each. The words have no quotes.

use ferrokit_service::config_file::FILE_BYTES_MAX;
use ferrokit_service::encoding;
use ferrokit_storage::Fs;
use ferrokit_storage::atomic_file::{read_file, replace_file, rewrite_file, split};

use crate::configuration::settings::Settings;
use crate::configuration::settings::user_lines::UserLine;

/// The users of `aclfile`, or else those of the configuration.
pub(crate) async fn configured(fs: &dyn Fs, settings: &Settings) -> Result<Vec<UserLine>, String> {
    let lines = settings.user_lines.get();
    if settings.aclfile.is_empty() {
        return Ok(lines);
    }
    if let Some(UserLine { origin, .. }) = lines.first() {
        return Err(format!("{origin}: with an aclfile, all users must be declared there"));
    }
    let path = settings.aclfile.to_text();
    let text = read_file(fs, &path, FILE_BYTES_MAX).await;
    parse(&path, &text.map_err(|error| format!("Error loading ACLs: {error}"))?)
}

/// The lines of an ACL file, without empty ones and comments.
pub(super) fn parse(path: &str, text: &[u8]) -> Result<Vec<UserLine>, String> {
    let (_, text) = encoding::split_mark(text);
    encoding::check(text).map_err(|why| format!("{path}: {why}."))?;
    let mut lines = Vec::new();
    for (index, line) in encoding::lines(text).enumerate() {
        let origin = format!("{path}:{}", index + 1);
        let words: Vec<&[u8]> =
            line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty()).collect();
        match words.as_slice() {
            [] | [[b'#', ..], ..] => {}
            [b"user", name, rules @ ..] => {
                let rules = rules.iter().map(|rule| rule.to_vec()).collect();
                lines.push(UserLine { origin, name: name.to_vec(), rules });
            }
            [first, ..] if !first.iter().all(u8::is_ascii_graphic) => {
                let cause = "a character such as a no-break space";
                return Err(format!("{origin} should start with user keyword, but has {cause}."));
            }
            _ => return Err(format!("{origin} should start with user keyword and a name.")),
        }
    }
    Ok(lines)
}

/// The line of a user, without its end.
pub(crate) fn text_of(line: &UserLine) -> Vec<u8> {
    [b"user ", line.text().as_slice()].concat()
}

/// Replaces the file atomically. It keeps its owner and mode.
pub(crate) async fn save(
    fs: &dyn Fs,
    path: &str,
    lines: &[UserLine],
) -> ferrokit_engine::Result<()> {
    let mut text = Vec::new();
    for line in lines {
        text.extend(text_of(line));
        text.push(b'\n');
    }
    if text.len() > FILE_BYTES_MAX {
        let why = "the users take more than 16 MiB, so the file could not be read again";
        return Err(ferrokit_engine::Error::invalid("acl.save", why));
    }
    let (directory, name) = split(path);
    if fs.exists(path)? {
        rewrite_file(fs, directory, name, text).await
    } else {
        replace_file(fs, directory, name, text).await
    }
}
