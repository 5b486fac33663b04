//! DEBUG DIGEST and DIGEST-VALUE: checksums of the logical contents.
//!
//! A digest does not depend on pages, on encodings, or on the order of keys, fields and members.
//! Digests can be compared between servers of the same build, but not with those of Redis.

use std::collections::HashSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use ferrokit_engine::{Entry, KeyspaceId, SweepCursor};
use ferrokit_module::Outcome;
use ferrokit_redis::dump::Contents;
use ferrokit_redis::types::AnyContents;
use ferrokit_redis::{Db, Refusal};

use crate::commands::context::Context;

const KEYS_PER_SWEEP: usize = 1024;

/// DEBUG DIGEST: one digest of all databases.
pub(super) async fn databases(cx: &mut Context<'_>) -> Outcome {
    let mut sum = Digest::NONE;
    for number in 0..cx.services.store().databases() {
        sum = sum.join(of_database(&mut cx.db.at(KeyspaceId(number))).await?);
    }
    cx.reply.status(&sum.hex());
    Ok(())
}

/// DEBUG DIGEST-VALUE key ...: a digest of each value.
pub(super) async fn values(cx: &mut Context<'_>) -> Outcome {
    cx.reply.array(cx.args.len() - 2);
    for key in cx.args.from(2) {
        let digest = of_key(&mut cx.db, key).await?;
        cx.reply.status(&digest.unwrap_or(Digest::NONE).hex());
    }
    Ok(())
}

async fn of_database(db: &mut Db<'_>) -> Result<Digest, Refusal> {
    let mut sum = Digest::NONE;
    let mut cursor = SweepCursor::start();
    // A sweep may visit a key twice.
    let mut seen = HashSet::new();
    loop {
        let mut keys = Vec::new();
        let mut visit = |key: &[u8], entry: Entry<'_>| {
            if seen.insert(Digest::of(key)) {
                keys.push((key.to_vec(), entry.expire_at.is_some()));
            }
        };
        let swept = db.sweep(&cursor, KEYS_PER_SWEEP, &mut visit).await?;
        for (key, expires) in keys {
            if let Some(digest) = of_key(db, &key).await? {
                sum = sum.join(Digest::of((db.keyspace().0, &key, expires, digest)));
            }
            db.store().pause().await;
        }
        let Some(next) = swept.next else { return Ok(sum) };
        cursor = next;
    }
}

/// As of a key, only the fact that a field expires counts, and not the time.
async fn of_key(db: &mut Db<'_>, key: &[u8]) -> Result<Option<Digest>, Refusal> {
    let digest = match db.peek_any_contents(key).await? {
        None => return Ok(None),
        Some(AnyContents::Builtin(contents)) => of_contents(&contents),
        Some(AnyContents::Module(contents)) => Digest::of(contents),
    };
    let expiring = db.peek_expiring_fields(key).await?;
    Ok(Some(digest.join(Digest::of_unordered(expiring.iter()))))
}

fn of_contents(contents: &Contents) -> Digest {
    let digest = match contents {
        Contents::String(value) => Digest::of(value),
        Contents::List(elements) => Digest::of(elements),
        Contents::Set(members) => Digest::of_unordered(members.iter()),
        Contents::Hash(fields) => Digest::of_unordered(fields.pairs()),
        Contents::SortedSet(members, scores) => {
            // Zero and minus zero are the same score.
            let bits = scores.iter().map(|score| if *score == 0.0 { 0 } else { score.to_bits() });
            Digest::of_unordered(members.iter().zip(bits))
        }
        Contents::Stream(stream) => Digest::of(stream),
    };
    Digest::of((contents.kind(), digest))
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Digest([u64; 3]);

impl Digest {
    /// The digest of an absent key and of an empty server.
    const NONE: Self = Self([0; 3]);

    fn of(value: impl Hash) -> Self {
        Self([0_u8, 1, 2].map(|part| {
            let mut hasher = DefaultHasher::new();
            (part, &value).hash(&mut hasher);
            hasher.finish()
        }))
    }

    fn of_unordered<T: Hash>(values: impl Iterator<Item = T>) -> Self {
        values.fold(Self::NONE, |sum, value| sum.join(Self::of(value)))
    }

    /// Combines two digests. Their order does not matter.
    fn join(self, other: Self) -> Self {
        Self(std::array::from_fn(|part| self.0[part].wrapping_add(other.0[part])))
    }

    /// Forty digits, as in Redis.
    fn hex(self) -> String {
        let [a, b, c] = self.0;
        format!("{a:016x}{b:016x}{:08x}", c as u32)
    }
}

#[cfg(test)]
mod tests {
    use ferrokit_redis::dump::Strings;

    use super::*;

    fn digest(contents: fn(Strings) -> Contents, words: &str) -> Digest {
        let mut strings = Strings::default();
        words.split(' ').for_each(|word| strings.push(word.as_bytes()));
        of_contents(&contents(strings))
    }

    #[test]
    fn the_order_matters_in_lists_but_not_in_sets_and_hashes() {
        assert_ne!(digest(Contents::List, "a b"), digest(Contents::List, "b a"));
        assert_eq!(digest(Contents::Set, "a b"), digest(Contents::Set, "b a"));
        assert_eq!(digest(Contents::Hash, "a 1 b 2"), digest(Contents::Hash, "b 2 a 1"));
    }

    #[test]
    fn types_boundaries_and_pairs_matter() {
        assert_ne!(digest(Contents::List, "a"), digest(Contents::Set, "a"));
        assert_ne!(digest(Contents::List, "ab c"), digest(Contents::List, "a bc"));
        assert_ne!(digest(Contents::Hash, "a 1 b 2"), digest(Contents::Hash, "a 2 b 1"));
    }
}
