//! The file from which a starting server reads its users. It also tells what each user had so far.

use std::collections::{BTreeMap, BTreeSet};

use ring::digest::{SHA256, digest};

use super::connection::without_mark;
use crate::control::hex;

/// `off` alone would let the open connections go on.
const NO_RIGHTS: &str = " off -@all clearselectors";

pub type Users = BTreeMap<String, User>;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct User {
    /// A rule for each password.
    pub hashes: BTreeSet<String>,
    /// The other rules, with one space between them.
    pub rights: String,
    pub is_locked_out: bool,
}

impl User {
    pub fn new(hashes: BTreeSet<String>, rights: &str) -> Self {
        let rights = Vec::from_iter(rights.split_whitespace()).join(" ");
        Self { hashes, rights, is_locked_out: false }
    }

    /// As ACL SETUSER takes them.
    pub fn rules(&self) -> String {
        let mut words = vec!["reset", "on"];
        words.extend(self.hashes.iter().map(String::as_str));
        words.extend(self.rights.split_whitespace());
        words.join(" ") + if self.is_locked_out { NO_RIGHTS } else { "" }
    }
}

/// A password from a file often ends in a line break, which some clients keep and others drop.
pub fn hashes_of(password: &[u8]) -> BTreeSet<String> {
    let spellings = [password, without_mark(password).trim_ascii_end()];
    spellings.map(|it| format!("#{}", hex(digest(&SHA256, it).as_ref()))).into()
}

pub fn write(users: &Users) -> String {
    users.iter().map(|(name, user)| format!("user {name} {}\n", user.rules())).collect()
}

pub fn parse(file: &str) -> Users {
    file.lines().filter_map(parse_line).collect()
}

fn parse_line(line: &str) -> Option<(String, User)> {
    let (name, rules) = line.strip_prefix("user ")?.split_once(" reset on")?;
    let unlocked = rules.strip_suffix(NO_RIGHTS);
    let words = Vec::from_iter(unlocked.unwrap_or(rules).split_whitespace());
    let hash_count = words.iter().take_while(|it| it.starts_with('#')).count();
    let (hashes, rights) = words.split_at(hash_count);
    let hashes = hashes.iter().map(|it| it.to_string()).collect();
    let user = User { hashes, rights: rights.join(" "), is_locked_out: unlocked.is_some() };
    Some((name.to_owned(), user))
}

#[cfg(test)]
mod tests {
    use super::*;

    const HASH_OF_ABC: &str = "#ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";

    #[test]
    fn rules_are_one_line_with_hashes() {
        let user = User::new(hashes_of(b"abc"), "~a:*\n+get\n");
        assert_eq!(user.rules(), format!("reset on {HASH_OF_ABC} ~a:* +get"));
        assert_eq!(User::new(BTreeSet::new(), "off").rules(), "reset on off");
    }

    #[test]
    fn a_password_from_a_file_works_with_and_without_its_line_break() {
        let hashes = hashes_of(b"abc\r\n");
        assert!(hashes.contains(HASH_OF_ABC) && hashes.len() == 2, "{hashes:?}");
    }

    #[test]
    fn the_file_gives_its_users_back() {
        let locked = User { is_locked_out: true, ..User::new(hashes_of(b"x\n"), "~* (+get ~a)") };
        let users = Users::from([("a".into(), locked), ("b".into(), User::default())]);
        assert_eq!(parse(&write(&users)), users);
    }
}
