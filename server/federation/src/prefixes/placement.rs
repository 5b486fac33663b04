//! [`Place`]: which server a request belongs to, and whether it may go there.
//!
//! A command that uses data but names no key goes to the tenant's *home*: the server of the empty
//! prefix. A scan goes to the server of the keys that it can find.

use std::fmt::{self, Display};
use std::sync::Arc;

use ferrokit_module::{Flags, Outcome};
use ferrokit_protocol::Command;
use ferrokit_redis::{Refusal, Result};
use ferrokit_server_core::access::selector::KeyUse;
use ferrokit_server_core::commands::entry::{CommandEntry, Treatment};
use ferrokit_server_core::commands::permission;
use ferrokit_server_core::commands::session::Session;
use ferrokit_server_core::commands::tenancy::Scope;

use super::{Rules, keys, pattern_starts, searching};
use crate::upstream::Upstream;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Place<'r> {
    /// Here, or within the transaction of any server.
    Anywhere,
    Here,
    Upstream(&'r Arc<Upstream>),
}

impl<'r> Place<'r> {
    pub(crate) fn of(rules: &'r Rules, entry: &CommandEntry, args: Command<'_>) -> Result<Self> {
        let mut place = Self::Anywhere;
        for key in keys(entry, args) {
            place = place.and(Self::of_key(rules, key))?;
        }
        for start in pattern_starts(entry, args) {
            place = place.and(Self::of_all_keys(rules, entry, start)?)?;
        }
        if place != Self::Anywhere {
            return Ok(place);
        }
        match searching::start_of_found(entry, args) {
            Some(start) if !rules.is_split(start) => Ok(Self::of_data(rules, start)),
            Some(_) if !rules.allows_partial_reads => Err(searching::partial(entry)),
            _ => Self::without_keys(rules, entry),
        }
    }

    /// The place of a request that needs both.
    pub(crate) fn and(self, other: Self) -> Result<Self> {
        match (self, other) {
            (Self::Anywhere, place) | (place, Self::Anywhere) => Ok(place),
            _ if self == other => Ok(self),
            _ => Err(Refusal::Text(
                format!("CROSSSERVER The request needs both {self} and {other}").into(),
            )),
        }
    }

    fn of_key(rules: &'r Rules, key: &[u8]) -> Self {
        rules.upstream_of(key).map_or(Self::Here, Self::Upstream)
    }

    /// A server that has the key, maybe as a copy.
    fn of_data(rules: &'r Rules, key: &[u8]) -> Self {
        rules.route_of(key).map_or(Self::Here, Self::Upstream)
    }

    fn of_all_keys(rules: &'r Rules, entry: &CommandEntry, start: &[u8]) -> Result<Self> {
        if rules.is_split(start) {
            let text = format!("CROSSSERVER The keys of '{}' lie on several servers", entry.name);
            return Err(Refusal::Text(text.into()));
        }
        Ok(Self::of_data(rules, start))
    }

    fn without_keys(rules: &'r Rules, entry: &CommandEntry) -> Result<Self> {
        let home = Self::of_key(rules, b"");
        let uses_data = entry.flags.intersects(Flags::READONLY | Flags::WRITE | Flags::PUBSUB)
            || entry.flags.contains(Flags::UNDECLARED_KEYS)
            || entry.script.is_some();
        let has_channels_here = rules.upstream_of(b"").is_some_and(|it| it.url.leaves_channels);
        Ok(match entry.name {
            "echo" | "ping" | "time" | "unwatch" => Self::Anywhere,
            "punsubscribe" | "sunsubscribe" | "unsubscribe" | "lolwut" | "cdc.list" => Self::Here,
            "flushall" | "flushdb" | "swapdb" => Self::of_all_keys(rules, entry, b"")?,
            "function|dump" | "function|list" => home,
            _ if has_channels_here && entry.flags.contains(Flags::PUBSUB) => Self::Here,
            _ if uses_data && !administers(entry) => home,
            _ => Self::Here,
        })
    }
}

impl Display for Place<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Anywhere | Self::Here => f.write_str("this server"),
            Self::Upstream(upstream) => write!(f, "the upstream '{}'", upstream.url.name),
        }
    }
}

/// Refuses a request that would not work through a shared link, or that could do more under the
/// upstream's login than its own user may.
pub(super) fn check_forwarding(
    rules: &Rules,
    upstream: &Upstream,
    session: &Session,
    entry: &CommandEntry,
    args: Command<'_>,
) -> Outcome {
    let is_script = entry.script.is_some();
    let may_script = || {
        let is_home = rules.upstream_of(b"").is_some_and(|home| **home == *upstream);
        upstream.url.takes_all_scripts
            || session.login.restrictions().is_none() && (is_home || session.membership.is_none())
    };
    // Here, their handlers would check each key.
    let finds_keys = entry.flags.contains(Flags::CHECKS_ACCESS) && !entry.has_keys()
        || !pattern_starts(entry, args).is_empty();
    let may_use_any_key = || {
        let needed = if entry.flags.contains(Flags::WRITE) && !entry.has_keys() {
            KeyUse::all()
        } else {
            KeyUse::READ
        };
        permission::may_also(session, entry, args, |selector| selector.allows_every_key(needed))
    };
    let (code, why) = if administers(entry) {
        ("ERR", "it would administer that server")
    } else if entry.treatment.contains(Treatment::SUBSCRIBES) {
        ("ERR", "messages would not come back; its option channels=local keeps them here")
    } else if session.tracking.is_some() && (is_script || entry.flags.contains(Flags::READONLY)) {
        ("ERR", "CLIENT TRACKING is on, and invalidations would not come back")
    } else if is_script && !may_script() {
        ("NOPERM", "a script could do more there than this user may")
    } else if finds_keys && !may_use_any_key() {
        ("NOPERM", "it could use keys there that this user may not")
    } else {
        return Ok(());
    };
    let name = &upstream.url.name;
    let text = format!("{code} '{}' is not forwarded to the upstream '{name}': {why}", entry.name);
    Err(Refusal::Text(text.into()))
}

fn administers(entry: &CommandEntry) -> bool {
    entry.flags.contains(Flags::ADMIN)
        || entry.scope != Some(Scope::Tenant)
        || entry.treatment.intersects(Treatment::CONNECTS | Treatment::NAMES_FEED)
}
