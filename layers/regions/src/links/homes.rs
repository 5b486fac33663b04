//! Compares the homes that two regions give to the keys that both share.

use std::collections::BTreeMap;

use crate::Scope;

/// Prefixes, each with the name of the region that runs its commands. The longest one decides.
pub type Homes = BTreeMap<String, String>;

/// Describes some shared keys for which the two have different homes.
pub(super) fn dispute(own: &Homes, peer: &str, theirs: &Homes, shared: &Scope) -> Option<String> {
    let shared = shared.shared_keys().prefixes;
    let named = own.keys().chain(theirs.keys()).map(String::as_bytes);
    // The home can change only where one of these prefixes begins.
    let mut starts = named.chain(shared.iter().map(Vec::as_slice));
    let is_shared = |start: &[u8]| shared.iter().any(|prefix| start.starts_with(prefix));
    let start = starts.find(|it| is_shared(it) && home_of(own, it) != home_of(theirs, it))?;
    let [here, there] = [own, theirs].map(|homes| home_of(homes, start).unwrap_or("none"));
    Some(format!(
        "region-homes differs: the home of {}* is {here} here and {there} in {peer}",
        start.escape_ascii()
    ))
}

fn home_of<'h>(homes: &'h Homes, key: &[u8]) -> Option<&'h str> {
    // A prefix sorts after the shorter ones that it begins with.
    let longest = homes.iter().rfind(|(prefix, _)| key.starts_with(prefix.as_bytes()));
    longest.map(|(_, home)| home.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn homes(text: &str) -> Homes {
        let pairs = text.split_whitespace().filter_map(|pair| pair.split_once('='));
        pairs.map(|(prefix, home)| (prefix.to_owned(), home.to_owned())).collect()
    }

    #[test]
    fn only_the_homes_of_shared_keys_count() {
        for (own, theirs, shared, expected) in [
            ("a=eu", "a=eu ab=eu", "", None),
            ("a=eu", "", "b", None),
            ("a=eu", "ab=eu", "ab", None),
            ("a=eu", "", "ab", Some("ab* is eu here and none in us")),
            ("a=eu", "a=eu ab=us", "", Some("ab* is eu here and us in us")),
            ("ab=eu", "a=eu", "", Some("a* is none here and eu in us")),
        ] {
            let shared = Scope::new(&[], &[shared.into()]);
            let found = dispute(&homes(own), "us", &homes(theirs), &shared);
            let expected = expected.map(|it| format!("region-homes differs: the home of {it}"));
            assert_eq!(found, expected);
        }
    }
}
