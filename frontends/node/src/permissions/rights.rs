//! [`Rights`]: what one user may do and see. A refusal depends on the request alone, never on data.

use bytes::Bytes;
use ferrokit_proto::v1::{Hint, Namespace, Position, Reason};
use tonic::{Result, Status};

use super::User;
use super::key_set::KeySet;

/// A message travels in a header, and clients limit those.
const SHOWN_KEY_BYTES_MAX: usize = 64;
/// How the errors of an engine begin to name a key.
const KEY_IN_ERROR: &str = " (key \"";

#[derive(Clone, Copy)]
pub(crate) enum Right {
    Read,
    Write,
}

pub(crate) struct Rights {
    pub(crate) user: String,
    read: KeySet,
    write: KeySet,
    is_admin: bool,
}

impl Rights {
    pub(crate) fn of(user: &User) -> Self {
        Self {
            user: user.name.clone(),
            read: KeySet::new(&user.read),
            write: KeySet::new(&user.write),
            is_admin: user.admin,
        }
    }

    pub(crate) fn check_admin(&self) -> Result<()> {
        if self.is_admin { Ok(()) } else { Err(self.refusal("admin")) }
    }

    pub(crate) fn check_key(&self, right: Right, namespace: i32, key: &[u8]) -> Result<()> {
        if self.keys(right).contains(namespace, key) {
            return Ok(());
        }
        Err(self.refusal(&format!("{} for {}", right.name(), show(namespace, key))))
    }

    pub(crate) fn check_range(
        &self,
        right: Right,
        namespace: i32,
        begin: &[u8],
        end: Option<&[u8]>,
    ) -> Result<()> {
        if self.keys(right).covers(namespace, begin, end) {
            return Ok(());
        }
        let begin = show(namespace, begin);
        let end = end.map_or("the end".to_owned(), |end| show(namespace, end));
        Err(self.refusal(&format!("{} for all keys from {begin} to {end}", right.name())))
    }

    pub(crate) fn check_reads_all(&self) -> Result<()> {
        self.check_range(Right::Read, Namespace::User.into(), b"", None)?;
        self.check_range(Right::Read, Namespace::System.into(), b"", None)
    }

    /// Ranges begin at stored keys. A hint whose key the user may not read begins at the user's next
    /// prefix instead, so the hints for readable keys stay exact.
    pub(crate) fn redact_hints(&self, hints: Vec<Hint>) -> Vec<Hint> {
        let mut shown: Vec<Hint> = Vec::new();
        for hint in hints {
            let start = self.visible_start(hint.start.unwrap_or_default());
            if start.is_some() {
                shown.pop_if(|last| last.start == start);
                shown.push(Hint { start, address: hint.address });
            }
        }
        shown
    }

    /// An engine's error may name a key that the request did not, such as a damaged one.
    pub(crate) fn redact_error(&self, status: Status) -> Status {
        match status.message().split_once(KEY_IN_ERROR) {
            Some((cause, _)) if self.check_reads_all().is_err() => {
                Status::with_metadata(status.code(), cause, status.metadata().clone())
            }
            _ => status,
        }
    }

    fn visible_start(&self, start: Position) -> Option<Position> {
        if self.read.contains(start.namespace, &start.key) {
            return Some(start);
        }
        let starts = [&self.read, &self.write].map(|it| it.next_start(start.namespace, &start.key));
        let (namespace, key) = starts.into_iter().flatten().min()?;
        Some(Position { namespace, key: Bytes::copy_from_slice(key) })
    }

    fn keys(&self, right: Right) -> &KeySet {
        match right {
            Right::Read => &self.read,
            Right::Write => &self.write,
        }
    }

    fn refusal(&self, right: &str) -> Status {
        Reason::Denied.status(format!("the user {} lacks the right {right}", self.user))
    }
}

impl Right {
    fn name(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
        }
    }
}

fn show(namespace: i32, key: &[u8]) -> String {
    let namespace = match Namespace::try_from(namespace) {
        Ok(Namespace::User) => "user",
        Ok(Namespace::System) => "system",
        _ => "internal",
    };
    let (shown, rest) = key.split_at(key.len().min(SHOWN_KEY_BYTES_MAX));
    let ellipsis = if rest.is_empty() { "" } else { "..." };
    format!("/{namespace}/{}{ellipsis}", shown.escape_ascii())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Prefix;

    #[test]
    fn hints_show_only_readable_keys_and_the_users_own_prefixes() {
        let hint = |(key, address): (&'static str, u32)| Hint {
            start: Some(Position { namespace: 0, key: key.into() }),
            address: Some(address),
        };
        let read = vec![Prefix::user("b/")];
        let rights = Rights::of(&User { read, write: vec![Prefix::user("d/")], ..User::default() });
        let all = [("", 0), ("a/x", 1), ("b/x", 2), ("c/x", 3), ("d/x", 4), ("e/x", 5)];
        let shown = [("b/", 1), ("b/x", 2), ("d/", 3)];
        assert_eq!(rights.redact_hints(all.map(hint).into()), shown.map(hint));
    }
}
