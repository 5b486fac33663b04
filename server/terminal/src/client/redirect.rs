//! [`Redirect`]: the error by which a server of a cluster names the owner of a slot.

use super::{Address, Value};

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Redirect {
    pub(crate) slot: u16,
    pub(crate) address: Address,
    /// The slot is being moved, and the new owner serves it only after `ASKING`.
    pub(crate) is_ask: bool,
}

impl Redirect {
    /// `None` for another reply, and for a redirect that names no usable address.
    pub(crate) fn parse(reply: &Value, sender: &Address) -> Option<Self> {
        let (kind, rest) = str::from_utf8(reply.error()?).ok()?.split_once(' ')?;
        if !matches!(kind, "MOVED" | "ASK") {
            return None;
        }
        let (slot, place) = rest.split_once(' ')?;
        let (host, port) = place.rsplit_once(':')?;
        let host = match (host.trim_matches(['[', ']']), sender) {
            ("", Address::Tcp { host, .. }) => host.as_str(),
            ("" | "?", _) => return None,
            (host, _) => host,
        };
        let address = Address::Tcp { host: host.to_owned(), port: port.parse().ok()? };
        Some(Self { slot: slot.parse().ok()?, address, is_ask: kind == "ASK" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(error: &str) -> Option<(u16, String, bool)> {
        let sender = Address::Tcp { host: "sender".into(), port: 1 };
        let redirect = Redirect::parse(&Value::Error(error.into()), &sender)?;
        Some((redirect.slot, redirect.address.to_string(), redirect.is_ask))
    }

    #[test]
    fn an_empty_host_is_that_of_the_sender() {
        assert_eq!(parse("MOVED 7 :2"), Some((7, "sender:2".into(), false)));
        assert_eq!(parse("ASK 7 ::1:2"), Some((7, "[::1]:2".into(), true)));
        for other in ["MOVED 7 ?:2", "MOVED 7 host", "MOVED x host:2", "ERR 7 host:2"] {
            assert_eq!(parse(other), None, "{other}");
        }
    }
}
