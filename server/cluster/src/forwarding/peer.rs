//! [`Peer`]: one client's link to another server of the cluster.

use std::collections::HashSet;
use std::io;
use std::time::Duration;

use ferrokit_protocol::Protocol;
use ferrokit_redis::{Refusal, Result};
use ferrokit_redis_client::{Connection, Requests, within};
use ferrokit_server_core::access::users::DEFAULT_USER;
use ferrokit_server_core::configuration::settings::Settings;
use ferrokit_server_core::network::hops::Hops;
use ferrokit_server_core::network::link::{Endpoint, GREETING_BYTES_MAX, connect};
use ferrokit_slots::wire::Profile;

use super::NOT_RUN;
use super::errand::Part;
use crate::parameters::ClusterSettings;

const CONNECT_TIME: Duration = Duration::from_secs(2);
const SCRIPTS_MAX: usize = 1024;
/// The refusals of a login that end by themselves. Any other one is a mistake in the configuration.
const PASSING: [&str; 4] = ["ERR max number of clients", "BUSY", "LOADING", "NOTRUN"];
const NEEDS_SECRET: Refusal =
    Refusal::text("ERR forwarding for a user other than the default one needs a cluster-secret");

#[derive(PartialEq, Eq)]
pub(super) struct Login {
    pub user: Box<[u8]>,
    pub protocol: Protocol,
    pub(super) hops: Hops,
}

pub(super) struct Peer {
    link: Connection,
    login: Login,
    /// The digests of the scripts that were loaded there.
    scripts: HashSet<[u8; 40]>,
    owes_unwatch: bool,
}

fn refusal(code: &str, why: impl std::fmt::Display) -> Refusal {
    let text = format!("{code} the request cannot be forwarded: {why}");
    Refusal::Text(text.trim_end().replace(char::is_control, " ").into())
}

fn endpoint<'s>(settings: &Settings, server: &'s Profile) -> Endpoint<'s> {
    let uses_tls = server.port == 0 || settings.tls_cluster.get() && server.tls_port != 0;
    let port = u16::try_from(if uses_tls { server.tls_port } else { server.port }).unwrap_or(0);
    Endpoint { host: &server.host, port, uses_tls, tls_name: None }
}

/// The requests that log in.
fn greeting(settings: &Settings, login: &Login) -> Result<Requests> {
    let secrets = settings.cluster().secret.get();
    let password = settings.requirepass.get();
    let mut requests = Requests::default();
    match secrets.0.first() {
        Some(secret) => requests.add(&[b"CLUSTER", b"FORWARDED", &login.user, secret.as_bytes()]),
        None if *login.user != *DEFAULT_USER => return Err(NEEDS_SECRET),
        None => {
            if !password.is_empty() {
                requests.add(&[b"AUTH", &password]);
            }
            requests.add(&[b"CLUSTER", b"FORWARDED"]);
        }
    }
    if login.hops != Hops::default() {
        requests.add(&login.hops.hello(login.protocol));
    } else if login.protocol == Protocol::Resp3 {
        requests.add(&[b"HELLO", b"3"]);
    }
    Ok(requests)
}

impl Peer {
    /// The inner error may pass.
    pub(crate) async fn open(
        settings: &Settings,
        server: &Profile,
        login: Login,
    ) -> Result<Result<Self>> {
        let greeting = greeting(settings, &login)?;
        let open = async {
            let mut link = connect(settings, endpoint(settings, server)).await?;
            let replies = link.ask(&greeting, GREETING_BYTES_MAX).await?;
            io::Result::Ok((link, replies.into_iter().find(|reply| reply.starts_with(b"-"))))
        };
        match within(CONNECT_TIME, open).await {
            Ok((link, None)) => {
                Ok(Ok(Self { link, login, scripts: HashSet::new(), owes_unwatch: false }))
            }
            Ok((_, Some(error))) => {
                let error = String::from_utf8_lossy(&error[1..]);
                if PASSING.iter().any(|it| error.starts_with(it)) {
                    Ok(Err(refusal("TRYAGAIN", error)))
                } else {
                    Err(refusal("ERR", error))
                }
            }
            Err(error) => Ok(Err(refusal("CLUSTERDOWN", error))),
        }
    }

    /// Whether it has this login, and the other side has not closed it while it was idle.
    pub(super) fn serves(&mut self, login: &Login) -> bool {
        self.login == *login && self.link.is_silent()
    }

    pub(super) fn unwatch_later(&mut self) {
        self.owes_unwatch = true;
    }

    /// `None` for a part that was redirected.
    pub(super) async fn exchange(
        &mut self,
        parts: &[&Part],
        bytes_max: usize,
    ) -> io::Result<Vec<Option<Vec<u8>>>> {
        let mut requests = self.preparations(parts);
        let preparations = requests.count;
        for part in parts {
            requests.bytes.extend_from_slice(&part.requests.bytes);
            requests.count += part.requests.count;
        }
        let mut replies = self.link.ask(&requests, bytes_max).await?.into_iter().skip(preparations);
        let outcome = |part: &&Part| {
            let mut own: Vec<Vec<u8>> = replies.by_ref().take(part.requests.count).collect();
            let errors =
                || own.iter().filter_map(|it| it.strip_prefix(b"-")).map(<[u8]>::trim_ascii_end);
            let has = |text: &str| errors().any(|error| error == text.as_bytes());
            // A SCRIPT FLUSH there has removed what this link has loaded.
            let has_lost_script = !part.scripts.is_empty()
                && errors().any(|it| it.starts_with(b"NOSCRIPT No matching script"))
                && preparations == 0;
            if has_lost_script {
                self.scripts.clear();
            }
            if has_lost_script || has(NOT_RUN) || has(&Refusal::LOADING.into_text()) {
                None
            } else {
                own.pop()
            }
        };
        Ok(parts.iter().map(outcome).collect())
    }

    /// The requests that must come before the parts.
    fn preparations(&mut self, parts: &[&Part]) -> Requests {
        let mut requests = Requests::default();
        if std::mem::take(&mut self.owes_unwatch) {
            requests.add(&[b"UNWATCH"]);
        }
        if self.scripts.len() > SCRIPTS_MAX {
            self.scripts.clear();
        }
        for script in parts.iter().flat_map(|part| &part.scripts) {
            if self.scripts.insert(script.digest) {
                requests.add(&[b"SCRIPT", b"LOAD", &script.source.text]);
            }
        }
        requests
    }
}
