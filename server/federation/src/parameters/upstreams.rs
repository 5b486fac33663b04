//! The values of the parameters of federation. No problem quotes its text, which may have a password.

use ferrokit_redis_client::Url;
use rustls::pki_types::ServerName;

use super::prefixes::{Assigned, is_name, one_word};
use ferrokit_server_core::configuration::settings::list::ListValue;
use ferrokit_server_core::configuration::settings::primary::parse_host;
use ferrokit_server_core::configuration::settings::value::Problem;

/// How a route names this server.
const LOCAL: &str = "local";
const SYNTAX: &str = "write it as NAME=redis://[[USER]:PASSWORD@]HOST:PORT, or with rediss for TLS";
const OPTIONS: &str = "the options are scripts=all, channels=local, and with TLS tls-name=NAME";

/// The name of the upstream that a route leads to. `None` is this server.
pub struct RouteTarget(pub Option<String>);

impl Assigned for RouteTarget {
    const HINT: &'static str = "TENANT/PREFIX*=UPSTREAM";

    fn parse(text: &str) -> Result<Self, Problem> {
        if !is_name(text) {
            return Err("a route leads to a name of federation-upstreams, or to local".into());
        }
        Ok(Self((text != LOCAL).then(|| text.to_owned())))
    }
}

/// Another server, and the login there.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct UpstreamUrl {
    pub name: String,
    pub host: String,
    pub port: u16,
    /// Empty for the default user.
    pub user: Vec<u8>,
    pub password: Option<Vec<u8>>,
    pub uses_tls: bool,
    /// The name that its certificate must have.
    pub tls_name: Option<ServerName<'static>>,
    /// It also gets the scripts of users who may do less than its login.
    pub takes_all_scripts: bool,
    /// Channels stay on this server, even if the upstream is their tenant's home.
    pub leaves_channels: bool,
}

impl UpstreamUrl {
    fn parse(word: &str) -> Result<Self, Problem> {
        let (name, url) = word.split_once('=').filter(|(name, _)| is_name(name)).ok_or(SYNTAX)?;
        let url = Url::split(url);
        if !matches!(url.scheme, Some("redis" | "rediss")) || url.tail.starts_with('/') {
            return Err(SYNTAX.into());
        }
        let (host, port) = url.place.rsplit_once(':').ok_or(SYNTAX)?;
        let mut upstream = Self {
            name: name.to_owned(),
            host: parse_host(host.trim_matches(['[', ']']).as_bytes()).ok_or(SYNTAX)?,
            port: port.parse().ok().filter(|port| *port != 0).ok_or(SYNTAX)?,
            uses_tls: url.uses_tls() == Some(true),
            ..Self::default()
        };
        if url.credentials.contains(':') {
            let login = url.login().ok_or("a % needs two hexadecimal digits")?;
            upstream.user = login.user.unwrap_or_default();
            upstream.password = Some(login.password);
        } else if !url.credentials.is_empty() {
            return Err(SYNTAX.into());
        }
        upstream.set_options(url.tail.strip_prefix('?').unwrap_or_default())?;
        Ok(upstream)
    }

    fn set_options(&mut self, options: &str) -> Result<(), Problem> {
        let mut tls_name = self.host.as_str();
        for option in options.split('&').filter(|option| !option.is_empty()) {
            match option.split_once('=') {
                Some(("scripts", "all")) => self.takes_all_scripts = true,
                Some(("channels", LOCAL)) => self.leaves_channels = true,
                Some(("tls-name", name)) if self.uses_tls => tls_name = name,
                _ => return Err(OPTIONS.into()),
            }
        }
        if self.uses_tls && tls_name != "*" {
            let name = ServerName::try_from(tls_name.to_owned());
            self.tls_name = Some(name.map_err(|_| "no certificate can have its name")?);
        }
        Ok(())
    }
}

/// `federation-upstreams`.
#[derive(Default)]
pub struct UpstreamUrls {
    pub all: Vec<UpstreamUrl>,
    words: Vec<String>,
}

impl UpstreamUrls {
    fn add(&mut self, word: &[u8]) -> Result<(), Problem> {
        let word = one_word(word)?;
        let url = UpstreamUrl::parse(word)?;
        if url.name == LOCAL || self.all.iter().any(|known| known.name == url.name) {
            return Err("its name is taken".into());
        }
        self.all.push(url);
        self.words.push(word.to_owned());
        Ok(())
    }
}

impl ListValue for UpstreamUrls {
    const HINT: &'static str = "NAME=URL";

    fn parse(words: &[&[u8]]) -> Result<Self, Problem> {
        let mut urls = Self::default();
        for (number, word) in (1..).zip(words.iter().filter(|word| !word.is_empty())) {
            urls.add(word).map_err(|problem| format!("upstream {number}: {problem}"))?;
        }
        Ok(urls)
    }

    fn show(&self) -> String {
        self.words.join(" ")
    }
}
