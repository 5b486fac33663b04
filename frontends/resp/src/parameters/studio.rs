//! The parameters of the studio.

use ferrokit_server_core::configuration::settings::list::{List, ListValue};
use ferrokit_server_core::configuration::settings::paths::check_socket_address;
use ferrokit_server_core::configuration::settings::value::{Problem, Text};

ferrokit_server_core::parameters! {
    StudioSettings::studio;

    /// Where the web studio is served, as address:port; empty: nowhere.
    "studio-addr" Change::AtStart, addr: Text = Text::checked("", "ADDR:PORT", check_address);
    /// The host names under which browsers reach the studio, beside localhost and addresses.
    "studio-hosts" Change::AtStart, hosts: List<HostNames> = List::new(Default::default());
}

fn check_address(address: &[u8]) -> Result<(), Problem> {
    if !address.is_empty() && cfg!(not(feature = "studio")) {
        return Err("this build has no studio; build it with --features studio".into());
    }
    check_socket_address(address)
}

/// `studio-hosts`.
#[derive(Default)]
pub(crate) struct HostNames(pub Vec<String>);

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
