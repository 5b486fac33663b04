//! What logs and monitors may show of a request: no password, and no value that a policy redacts.

use ferrokit_module::Categories;
use ferrokit_protocol::Command;

use super::entry::key_indexes;
use super::seams::Rules;
use crate::commands::entry::{CommandEntry, ScriptSource};
use crate::commands::session::Session;

/// What a log has in place of a value.
pub const REDACTED: &str = "(redacted)";

/// Without a key, the arguments of these can still have the values of any key.
const QUERIES: Categories = Categories::SEARCH.union(Categories::TIMESERIES);

/// Returns a function that tells whether the argument with an index must be hidden.
pub(in crate::commands) fn hidden<'a>(
    session: &Session,
    entry: &'a CommandEntry,
    args: Command<'a>,
) -> impl Fn(usize) -> bool + use<'a> {
    let rules = session.rules.current.as_deref().filter(|rules| rules.redacts());
    let visible = rules.and_then(|rules| visible_indexes(rules, entry, args));
    move |index| {
        entry.is_secret(args, index)
            || visible.as_ref().is_some_and(|visible| visible.binary_search(&index).is_err())
    }
}

/// The arguments of a request as logs and monitors may show them.
pub(in crate::commands) fn arguments<'a>(
    session: &Session,
    entry: &'a CommandEntry,
    args: Command<'a>,
) -> impl ExactSizeIterator<Item = &'a [u8]> + use<'a> {
    let is_hidden = hidden(session, entry, args);
    (0..args.len()).map(move |it| if is_hidden(it) { REDACTED.as_bytes() } else { args.at(it) })
}

impl Session {
    /// Whether its tenant has values that no log may show.
    pub(in crate::commands) fn redacts(&self) -> bool {
        self.rules.current.as_ref().is_some_and(|rules| rules.redacts())
    }

    /// Whether no log may show the values of this key.
    pub(in crate::commands) fn redacts_key(&self, key: &[u8]) -> bool {
        self.rules.current.as_ref().is_some_and(|rules| rules.redacts_key(key))
    }

    /// An error that may quote any value, as logs and statistics may show it.
    pub(in crate::commands) fn loggable_error<'t>(&self, error: &'t str) -> &'t str {
        if self.redacts() { "ERR (redacted)" } else { error }
    }
}

/// Sorted. `None` if all arguments are visible.
fn visible_indexes(
    rules: &dyn Rules,
    entry: &CommandEntry,
    args: Command<'_>,
) -> Option<Vec<usize>> {
    let is_redacted = |argument: &[u8]| rules.redacts_key(argument);
    // A script may use keys that it has not declared.
    let is_scripting = entry.categories.contains(Categories::SCRIPTING);
    // In a malformed request a key may stand anywhere, and a value in the place of a key.
    let has_values = match entry.has_keys() {
        true => args.from(1).any(is_redacted),
        false => entry.categories.intersects(QUERIES),
    };
    if !is_scripting && !has_values {
        return None;
    }
    let mut visible = key_indexes(entry, args).into_vec();
    visible.retain(|index| is_redacted(args.at(*index)));
    visible.push(0);
    if entry.container().is_some() || entry.script.is_some_and(|it| it != ScriptSource::Text) {
        visible.push(1);
    }
    visible.sort_unstable();
    Some(visible)
}
