//! The values of the parameters of cluster mode.

use ferrokit_protocol::join_address;

use super::list::ListValue;
use super::primary::parse_host;
use super::value::Problem;

/// Unless it is given, the port for the other servers lies so far above that for clients.
pub const PEER_PORT_OFFSET: u16 = 10_000;

/// `cluster-seeds`.
#[derive(Default)]
pub struct Seeds {
    written: Vec<String>,
    pub peer_addresses: Vec<String>,
}

fn peer_address(seed: &str) -> Option<String> {
    let (address, peer_port) = seed.split_once('@').map_or((seed, None), |it| (it.0, Some(it.1)));
    let (host, port) = address.rsplit_once(':')?;
    let host = parse_host(host.trim_matches(['[', ']']).as_bytes())?;
    let port: u16 = port.parse().ok()?;
    let peer_port = peer_port.map_or(port.checked_add(PEER_PORT_OFFSET), |it| it.parse().ok())?;
    Some(join_address(&host, peer_port.into()))
}

impl ListValue for Seeds {
    const HINT: &'static str = "HOST:PORT";

    fn parse(words: &[&[u8]]) -> Result<Self, Problem> {
        let words = words.iter().flat_map(|word| word.split(|byte| b", ".contains(byte)));
        let words = words.filter(|word| !word.is_empty());
        let written: Vec<String> = words.map(|it| String::from_utf8_lossy(it).into()).collect();
        let parse = |seed: &String| {
            let problem = || format!("'{seed}' is neither HOST:PORT nor HOST:PORT@CLUSTER-PORT");
            peer_address(seed).ok_or_else(problem)
        };
        let peer_addresses = written.iter().map(parse).collect::<Result<_, _>>()?;
        Ok(Self { written, peer_addresses })
    }

    fn show(&self) -> String {
        self.written.join(" ")
    }
}

/// `cluster-secret`.
#[derive(Default)]
pub struct Secrets(pub Vec<String>);

impl ListValue for Secrets {
    const HINT: &'static str = "SECRET";

    fn parse(words: &[&[u8]]) -> Result<Self, Problem> {
        let words = words.iter().flat_map(|word| word.split(u8::is_ascii_whitespace));
        let secrets = words.filter(|it| !it.is_empty()).map(|it| String::from_utf8(it.to_vec()));
        secrets.collect::<Result<_, _>>().map(Self).map_err(|_| "a secret must be text".into())
    }

    fn show(&self) -> String {
        self.0.join(" ")
    }
}

/// A name that others see. It has nothing that could break a line of CLUSTER NODES.
pub(super) fn check_name(name: &[u8]) -> Result<(), Problem> {
    if name.is_empty() || parse_host(name).is_some() {
        return Ok(());
    }
    Err("it takes up to 255 letters, digits and the signs . - _ : %".into())
}
