//! CLIENT TRACKING, CACHING, GETREDIR and TRACKINGINFO: invalidation of client caches.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Categories, Flags, Outcome};
use ferrokit_protocol::{Keyword, parse_integer};
use ferrokit_redis::Refusal;

use crate::clients::client::ClientFlags;
use crate::clients::tracking::{Choice, Options};
use crate::commands::context::{Context, Replying};
use crate::commands::declaring::Commands;
use crate::commands::entry::Treatment;
use crate::commands::session::{Modes, Session};
use crate::commands::tenancy::Scope;

pub(super) fn declare(commands: &mut Commands) {
    let mut group =
        commands.group("connection", Categories::CONNECTION).all_treated(Treatment::KEEPS_CACHING);
    group
        .scoped(Scope::Tenant)
        .immediate("client|caching", Exactly(3), caching)
        .flags(Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .summary("Says whether the keys of the next command are to be tracked.")
        .arguments("mode(yes=YES|no=NO)")
        .complexity("O(1)")
        .since("6.0.0");
    group
        .scoped(Scope::Tenant)
        .immediate("client|getredir", Exactly(2), get_redirection)
        .flags(Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .summary("Tells which client receives the invalidations meant for this connection.")
        .complexity("O(1)")
        .since("6.0.0");
    group
        .scoped(Scope::Tenant)
        .immediate("client|tracking", AtLeast(3), tracking)
        .flags(Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .summary("Turns on or off the notices that tell a client which cached keys are stale.")
        .arguments(
            "status(on=ON|off=OFF) [client-id:integer=REDIRECT] [prefix:string=PREFIX..+] \
                 [BCAST=BCAST] [OPTIN=OPTIN] [OPTOUT=OPTOUT] [NOLOOP=NOLOOP]",
        )
        .complexity("O(1). Some options may introduce additional complexity.")
        .since("6.0.0");
    group
        .scoped(Scope::Tenant)
        .immediate("client|trackinginfo", Exactly(2), info)
        .flags(Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .summary("Shows how keys are tracked for this connection.")
        .complexity("O(1)")
        .since("6.2.0");
}

/// The options of CLIENT TRACKING.
#[derive(Default)]
struct Wanted<'w> {
    redirect_to: u64,
    is_broadcast: bool,
    opts_in: bool,
    opts_out: bool,
    is_no_loop: bool,
    prefixes: Vec<&'w [u8]>,
}

impl<'w> Wanted<'w> {
    fn parse(cx: &Context<'w>) -> Result<Self, Refusal> {
        let mut wanted = Self::default();
        let mut index = 3;
        while let Some(option) = cx.args.get(index) {
            let value = cx.args.get(index + 1);
            match (Keyword::of(option).as_slice(), value) {
                (b"redirect", Some(id)) => {
                    wanted.redirect_to = redirection(cx, wanted.redirect_to, id)?;
                    index += 1;
                }
                (b"prefix", Some(prefix)) => {
                    wanted.prefixes.push(prefix);
                    index += 1;
                }
                (b"bcast", _) => wanted.is_broadcast = true,
                (b"optin", _) => wanted.opts_in = true,
                (b"optout", _) => wanted.opts_out = true,
                (b"noloop", _) => wanted.is_no_loop = true,
                _ => return Err(Refusal::SYNTAX),
            }
            index += 1;
        }
        Ok(wanted)
    }

    /// Checks that the options fit each other and the client's earlier ones.
    fn check(&self, session: &Session) -> Result<(), Refusal> {
        let before = session.tracking.as_deref();
        let refuse = |text| Err(Refusal::text(text));
        if !self.is_broadcast && !self.prefixes.is_empty() {
            return refuse("ERR PREFIX option requires BCAST mode to be enabled");
        }
        if before.is_some() && session.client.is(ClientFlags::BROADCAST) != self.is_broadcast {
            return refuse(
                "ERR You can't switch BCAST mode on/off before disabling tracking for this \
                 client, and then re-enabling it with a different mode.",
            );
        }
        if self.is_broadcast && (self.opts_in || self.opts_out) {
            return refuse("ERR OPTIN and OPTOUT are not compatible with BCAST");
        }
        if self.opts_in && self.opts_out {
            return refuse("ERR You can't specify both OPTIN mode and OPTOUT mode");
        }
        let choice = before.map_or(Choice::All, |it| it.choice);
        if self.opts_in && choice == Choice::Out || self.opts_out && choice == Choice::In {
            return refuse(
                "ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this \
                 client, and then re-enabling it with a different mode.",
            );
        }
        let none = BTreeSet::new();
        let prefixes = before.map_or(&none, |it| &it.prefixes);
        self.check_bytes(prefixes)?;
        self.check_prefixes(prefixes)
    }

    /// Checks the total size of a client's prefixes.
    fn check_bytes(&self, before: &BTreeSet<Vec<u8>>) -> Result<(), Refusal> {
        if !self.is_broadcast {
            return Ok(());
        }
        let added: usize = self.prefixes.iter().map(|prefix| prefix.len() + PREFIX_BYTES).sum();
        let held: usize = before.iter().map(|prefix| prefix.len() + PREFIX_BYTES).sum();
        // Without a prefix, all keys are meant, which takes one empty prefix.
        if added.max(PREFIX_BYTES) + held > PREFIX_BYTES_MAX {
            return Err(Refusal::text("ERR the prefixes of the client take too much"));
        }
        Ok(())
    }

    /// Checks that no prefix of the client begins with another one.
    fn check_prefixes(&self, before: &BTreeSet<Vec<u8>>) -> Result<(), Refusal> {
        let Some(index) = first_overlapping(&self.prefixes, before) else { return Ok(()) };
        let prefix = self.prefixes[index];
        let mut later = self.prefixes[index + 1..].iter().copied();
        let overlaps = |other: &[u8]| prefix.starts_with(other) || other.starts_with(prefix);
        let existing = before.iter().map(Vec::as_slice).find(|other| overlaps(other));
        let (what, other) = match existing {
            Some(other) => ("an existing", other),
            None => ("another provided", later.find(|it| overlaps(it)).unwrap_or_default()),
        };
        let one = String::from_utf8_lossy(prefix);
        let other = String::from_utf8_lossy(other);
        Err(Refusal::Text(
            format!(
                "ERR Prefix '{one}' overlaps with {what} prefix '{other}'. Prefixes for a single \
                 client must not overlap."
            )
            .into(),
        ))
    }
}

/// The first prefix in `wanted` that overlaps with another one, in `wanted` or in `before`. Two
/// prefixes overlap if one begins with the other.
///
/// In sorted order, the strings that begin with a prefix follow it directly. So one pass finds all
/// overlaps.
fn first_overlapping(wanted: &[&[u8]], before: &BTreeSet<Vec<u8>>) -> Option<usize> {
    let given = wanted.iter().enumerate().map(|(index, prefix)| (*prefix, Some(index)));
    let held = before.iter().map(|prefix| (prefix.as_slice(), None));
    let mut all: Vec<(&[u8], Option<usize>)> = given.chain(held).collect();
    all.sort_unstable();
    let mut first: Option<usize> = None;
    let mut root: Option<(&[u8], Option<usize>)> = None;
    for (prefix, index) in all {
        match root {
            Some((start, root_index)) if prefix.starts_with(start) => {
                first = first.into_iter().chain(index).chain(root_index).min();
            }
            _ => root = Some((prefix, index)),
        }
    }
    first
}

fn redirection(cx: &Context<'_>, before: u64, id: &[u8]) -> Result<u64, Refusal> {
    if before != 0 {
        return Err(Refusal::text("ERR A client can only redirect to a single other client"));
    }
    let id = parse_integer(id).ok_or(Refusal::NOT_AN_INTEGER)?;
    u64::try_from(id)
        .ok()
        .filter(|id| cx.services.clients.table.by_id(*id).is_some())
        .ok_or(Refusal::text("ERR The client ID you want redirect to does not exist"))
}

/// `CLIENT TRACKING ON|OFF [REDIRECT id] [PREFIX prefix ...] [BCAST] [OPTIN] [OPTOUT] [NOLOOP]`.
fn tracking(cx: &mut Context<'_>) -> Outcome {
    let wanted = Wanted::parse(cx)?;
    if cx.is_first_of(2, ["on", "off"])? {
        wanted.check(cx.session)?;
        enable(cx, &wanted);
    } else {
        cx.session.end_tracking(cx.services);
    }
    cx.reply.ok();
    Ok(())
}

/// The most bytes of all prefixes of a client.
const PREFIX_BYTES_MAX: usize = 1 << 20;
/// The estimated size of a prefix without its own bytes.
const PREFIX_BYTES: usize = 64;

fn enable(cx: &mut Context<'_>, wanted: &Wanted<'_>) {
    let services = cx.services;
    let session = &mut *cx.session;
    let client = &session.client;
    let options = session.tracking.get_or_insert_default();
    let has_all: &[&[u8]] = &[b""];
    let prefixes = if wanted.prefixes.is_empty() { has_all } else { &wanted.prefixes };
    options.choice = match (wanted.opts_in, wanted.opts_out) {
        (true, _) => Choice::In,
        (_, true) => Choice::Out,
        _ => Choice::All,
    };
    client.redirect_to.store(wanted.redirect_to, Ordering::Relaxed);
    client.remove_flags(ClientFlags::BROKEN_REDIRECT);
    client.set_flag(ClientFlags::NO_LOOP, wanted.is_no_loop);
    client.set_flag(ClientFlags::BROADCAST, wanted.is_broadcast);
    client.add_flags(ClientFlags::TRACKING);
    services.clients.tracking.add(client);
    if wanted.is_broadcast {
        for prefix in prefixes {
            services.clients.tracking.broadcast(prefix, client);
            options.prefixes.insert(prefix.to_vec());
        }
    }
    session.modes.set(Modes::TRACKING, !wanted.is_broadcast);
    services.refresh_interest();
}

/// CLIENT CACHING YES|NO, for the next command.
fn caching(cx: &mut Context<'_>) -> Outcome {
    let Some(options) = &mut cx.session.tracking else {
        return Err(Refusal::text(
            "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN \
             or OPTOUT mode enabled",
        ));
    };
    let (needed, word, mode) = match Keyword::of(cx.args.at(2)).as_slice() {
        b"yes" => (Choice::In, "YES", "OPTIN"),
        b"no" => (Choice::Out, "NO", "OPTOUT"),
        _ => return Err(Refusal::SYNTAX),
    };
    if options.choice != needed {
        let why = format!("is only valid when tracking is enabled in {mode} mode");
        return Err(Refusal::Text(format!("ERR CLIENT CACHING {word} {why}.").into()));
    }
    options.is_caching_given = true;
    cx.session.modes.insert(Modes::CACHING);
    cx.reply.ok();
    Ok(())
}

fn get_redirection(cx: &mut Context<'_>) -> Outcome {
    cx.reply.integer(cx.session.client.redirect());
    Ok(())
}

fn info(cx: &mut Context<'_>) -> Outcome {
    let client = &cx.session.client;
    let mut flags = Vec::new();
    let mut prefixes = &BTreeSet::new();
    match cx.session.tracking.as_deref() {
        None => flags.push("off"),
        Some(Options { choice, is_caching_given, prefixes: set, .. }) => {
            flags.push("on");
            flags.extend(client.is(ClientFlags::BROADCAST).then_some("bcast"));
            let (name, caching) = match choice {
                Choice::All => (None, None),
                Choice::In => (Some("optin"), Some("caching-yes")),
                Choice::Out => (Some("optout"), Some("caching-no")),
            };
            flags.extend(name);
            flags.extend(caching.filter(|_| *is_caching_given));
            flags.extend(client.is(ClientFlags::NO_LOOP).then_some("noloop"));
            flags.extend(client.is(ClientFlags::BROKEN_REDIRECT).then_some("broken_redirect"));
            prefixes = set;
        }
    }
    let reply = &mut *cx.reply;
    reply.map(3);
    reply.field("flags").set(flags.len());
    flags.iter().for_each(|flag| reply.bulk(flag.as_bytes()));
    reply.field("redirect").integer(client.redirect());
    reply.field("prefixes").bulks(prefixes.iter());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Compares all pairs.
    fn first_overlapping_slowly(wanted: &[&[u8]], before: &BTreeSet<Vec<u8>>) -> Option<usize> {
        let overlap = |one: &[u8], other: &[u8]| one.starts_with(other) || other.starts_with(one);
        wanted.iter().enumerate().position(|(index, one)| {
            before.iter().any(|other| overlap(one, other))
                || wanted.iter().skip(index + 1).any(|other| overlap(one, other))
        })
    }

    proptest::proptest! {
        #[test]
        fn overlapping_prefixes_are_found_as_by_comparing_all(
            wanted in proptest::collection::vec("[ab]{0,6}", 0..8),
            before in proptest::collection::btree_set("[ab]{2,6}", 0..4),
        ) {
            // The prefixes that a client already has do not overlap.
            let mut held = BTreeSet::new();
            for prefix in before.into_iter().map(String::into_bytes) {
                if first_overlapping(&[&prefix], &held).is_none() {
                    held.insert(prefix);
                }
            }
            let wanted: Vec<&[u8]> = wanted.iter().map(String::as_bytes).collect();
            proptest::prop_assert_eq!(
                first_overlapping(&wanted, &held),
                first_overlapping_slowly(&wanted, &held)
            );
        }
    }
}
