//! Translates the commands that Redis and Valkey send only to replicas and append-only files.
//!
//! `scripts/redis-following` finds them by experiment. Clients cannot use these forms.

use ferrokit_protocol::{Command, OwnedCommand};
use ferrokit_redis::dump::crc64;

/// Commands that take the same arguments as one of ours.
const RENAMED: [(&str, &str); 4] = [
    ("ft._createifnx", "ft.create"),
    ("ft._alterifnx", "ft.alter"),
    ("ft._aliasaddifnx", "ft.aliasupdate"),
    ("ft._aliasdelifx", "ft.aliasdel"),
];
const WITHOUT_EFFECT: [&str; 2] = ["ping", "replconf"];

/// What runs here for a command of a primary.
pub(super) enum Translation {
    Same,
    Nothing,
    Other(OwnedCommand),
}

/// A malformed command stays malformed, so that its handler names the mistake.
pub(super) fn translate(args: Command<'_>) -> Translation {
    let is = |name: &str| args.is(0, name);
    if args.is_empty() || WITHOUT_EFFECT.into_iter().any(is) || is_migration_state(args) {
        Translation::Nothing
    } else if is("xadd") || is("xtrim") {
        stream_write(args)
    } else if is("restore") || is("restore-asking") {
        restoration(args)
    } else if is("cluster") && args.is(1, "flushslot") && args.len() > 2 {
        other("trimslots", [b"ranges", b"1".as_slice(), args.at(2), args.at(2)])
    } else if is("ft._dropindexifx") || is("ft._dropifx") {
        index_removal(args)
    } else if let Some((_, ours)) = RENAMED.into_iter().find(|(theirs, _)| is(theirs)) {
        other(ours, args.from(1))
    } else {
        Translation::Same
    }
}

/// Whether a command shows that slots come to the primary, or leave it.
pub(super) fn moves_slots(args: Command<'_>) -> bool {
    args.is(0, "restore-asking") || is_migration_state(args)
}

/// The progress of an atomic slot migration. Its keys come and go by other commands.
fn is_migration_state(args: Command<'_>) -> bool {
    args.is(0, "cluster") && args.is(1, "syncslots")
}

fn other<'w>(name: &'w str, words: impl IntoIterator<Item = &'w [u8]>) -> Translation {
    Translation::Other(OwnedCommand::from_arguments([name.as_bytes()].into_iter().chain(words)))
}

/// XADD and XTRIM keep the LIMIT of a trim that the primary has made exact.
fn stream_write(args: Command<'_>) -> Translation {
    let mut limits = Vec::new();
    let mut has_producer = false;
    let mut is_approximate = false;
    let mut next = 2;
    loop {
        let is = |word: &str| args.is(next, word);
        next += if is("maxlen") || is("minid") {
            is_approximate = args.is(next + 1, "~");
            2 + usize::from(is_approximate || args.is(next + 1, "="))
        } else if is("limit") {
            limits.extend([next, next + 1]);
            2
        } else if is("idmp") || is("idmpauto") {
            has_producer = true;
            2 + usize::from(is("idmp"))
        } else if ["nomkstream", "keepref", "delref", "acked"].into_iter().any(is) {
            1
        } else {
            break;
        };
    }
    // A duplicate is passed on too. It has added nothing, and so has got no id.
    if has_producer && args.is(next, "*") {
        return Translation::Nothing;
    }
    if is_approximate {
        limits.clear();
    }
    if next > args.len() || limits.is_empty() {
        return Translation::Same;
    }
    let stays = |index: &usize| limits.binary_search(index).is_err();
    let words = (0..args.len()).filter(stays).map(|index| args.at(index));
    Translation::Other(OwnedCommand::from_arguments(words))
}

/// An atomic slot migration of Redis sends payloads with zeros in the place of the checksum.
fn restoration(args: Command<'_>) -> Translation {
    match args.get(3).and_then(|payload| payload.strip_suffix(&[0; 8])) {
        Some(checked) => {
            let payload = [checked, &crc64(checked).to_le_bytes()].concat();
            let mut words: Vec<&[u8]> = args.from(1).collect();
            words[2] = &payload;
            other("restore", words)
        }
        None if args.is(0, "restore") => Translation::Same,
        None => other("restore", args.from(1)),
    }
}

/// With `_FORCEKEEPDOCS`, the primary has sent the deletions of the documents before.
fn index_removal(args: Command<'_>) -> Translation {
    if args.is(2, "_forcekeepdocs") || args.is(2, "keepdocs") {
        other("ft.dropindex", args.get(1))
    } else if args.is(0, "ft._dropifx") && args.len() == 2 {
        other("ft.dropindex", [args.at(1), b"dd"])
    } else {
        other("ft.dropindex", args.from(1))
    }
}
