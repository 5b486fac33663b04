//! [`User`]: a name, its credentials and its rights, as they are configured.

use std::collections::{HashMap, HashSet};
use std::fmt;

use ferrokit_engine::{Error, Result};
use ferrokit_proto::v1::Namespace;

const NAME_BYTES_MAX: usize = 128;

/// A named client. No right implies another, and the default has none.
#[derive(Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct User {
    /// For errors and the log: ASCII letters, digits, and `-_.@`.
    pub name: String,
    /// A call with one of these tokens is this user's.
    pub tokens: Vec<String>,
    /// A call without a token is this user's if the client's certificate has one of these CNs.
    pub common_names: Vec<String>,
    /// The keys that the user may read and watch.
    pub read: Vec<Prefix>,
    /// The keys that the user may set and clear.
    pub write: Vec<Prefix>,
    /// Whether the user may describe and change the cluster, and advance timestamps.
    pub admin: bool,
}

/// The keys of a namespace that begin with some bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Prefix {
    pub(super) namespace: Namespace,
    pub(super) bytes: Vec<u8>,
}

impl Prefix {
    /// Keys of `/user`. No bytes stand for all of them.
    pub fn user(bytes: impl Into<Vec<u8>>) -> Self {
        Self { namespace: Namespace::User, bytes: bytes.into() }
    }

    /// Keys of `/system`. No bytes stand for all of them.
    pub fn system(bytes: impl Into<Vec<u8>>) -> Self {
        Self { namespace: Namespace::System, bytes: bytes.into() }
    }
}

/// Leaves out the tokens.
impl fmt::Debug for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("User").field("name", &self.name).finish_non_exhaustive()
    }
}

/// Refuses a name or a credential that could stand for two callers.
pub(crate) fn check_users(users: &[User], unnamed_tokens: &[String]) -> Result<()> {
    let mut names = HashSet::new();
    let mut owners = HashMap::new();
    for user in users {
        let name = &user.name;
        let refuse = |why: &str| Err(Error::invalid("node", format!("the user {name:?} {why}")));
        let is_plain = name.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_.@".contains(&it));
        if !is_plain || !(1..=NAME_BYTES_MAX).contains(&name.len()) {
            return refuse(&format!(
                "needs a name of 1 to {NAME_BYTES_MAX} letters, digits or -_.@"
            ));
        }
        if !names.insert(name) {
            return refuse("is listed twice");
        }
        if user.tokens.iter().any(|token| unnamed_tokens.contains(token)) {
            return refuse("has a token that is also listed with all rights");
        }
        let tokens = user.tokens.iter().map(|token| ("token", token));
        let common_names = user.common_names.iter().map(|name| ("common name", name));
        for (kind, credential) in tokens.chain(common_names) {
            if credential.is_empty() {
                return refuse(&format!("has an empty {kind}"));
            }
            if let Some(other) = owners.insert((kind, credential), name).filter(|it| *it != name) {
                return refuse(&format!("shares a {kind} with {other:?}"));
            }
        }
    }
    Ok(())
}
