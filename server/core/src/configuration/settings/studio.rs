//! The values of the studio's parameters.

use super::checks;
use super::list::ListValue;
use super::paths::check_socket_address;
use super::value::Problem;

pub(super) fn check_address(address: &[u8]) -> Result<(), Problem> {
    if !address.is_empty() {
        checks::run("studio-addr", &[&String::from_utf8_lossy(address)])?;
    }
    check_socket_address(address)
}

/// `studio-hosts`.
#[derive(Default)]
pub struct HostNames(pub Vec<String>);

impl ListValue for HostNames {
    const HINT: &'static str = "NAME";

    fn parse(words: &[&[u8]]) -> Result<Self, Problem> {
        let is_allowed = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_.".contains(byte);
        if !words.iter().all(|word| word.iter().all(is_allowed)) {
            return Err("argument(s) must be host names, without a scheme or a port".into());
        }
        let names = words.iter().filter(|word| !word.is_empty());
        Ok(Self(names.map(|name| String::from_utf8_lossy(name).into_owned()).collect()))
    }

    fn show(&self) -> String {
        self.0.join(" ")
    }
}
