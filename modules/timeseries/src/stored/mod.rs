//! A series in the parts of a value.
//!
//! | part | holds |
//! |---|---|
//! | state | the settings, the rules, the open chunk and the newest sample |
//! | tree | the sealed chunks |
//! | table | the labels, as one entry |

mod cursor;
mod header;
mod import;
mod links;
mod state;
pub(crate) mod steps;
mod tree;
mod value_type;
mod writer;

use ferrokit_module::types::ValueReader;
use ferrokit_module::{Db, Result, unless_wrong_type};

pub(crate) use self::cursor::{Cursor, Selection, Series};
pub(crate) use self::header::{Header, StateParts};
pub(crate) use self::links::{Link, Links, Rule};
pub(crate) use self::state::State;
pub(crate) use self::tree::{starts_up_to, visit_chunks};
pub use self::value_type::TimeSeries;
pub(crate) use self::writer::{Upsert, Writer};
use crate::labels::Labels;

/// The key of the labels in the table.
const LABELS: &[u8] = b"l";

pub(crate) async fn labels_of(value: &mut ValueReader<'_>) -> Result<Labels> {
    Ok(value.table_get(LABELS).await?.map(Labels::from_stored).unwrap_or_default())
}

/// Opens a key that no request has named. `None` if it holds no series.
pub(crate) async fn open_if_series<'c>(
    db: &'c mut Db<'_>,
    key: &'c [u8],
) -> Result<Option<ValueReader<'c>>> {
    Ok(unless_wrong_type(db.read_value::<TimeSeries>(key).await)?.filter(ValueReader::exists))
}

/// The state of the series under a key, if there is one. That is one read of the engine, so the key
/// need not be locked, even in a transaction.
pub(crate) async fn peek_state(db: &mut Db<'_>, key: &[u8]) -> Result<Option<State>> {
    let mut db = db.at(db.keyspace()).unnoticed();
    open_if_series(&mut db, key).await?.map(|value| State::of(&value)).transpose()
}

/// Whether the destination of a rule of `key` still has that rule.
pub(crate) async fn is_in_force(db: &mut Db<'_>, key: &[u8], destination: &Link) -> Result<bool> {
    let source = peek_state(db, &destination.key).await?.and_then(|state| state.links.source);
    Ok(source.is_some_and(|source| source.answers(destination, key)))
}

/// The rule that fills `key` and the header of its source, if that still has the rule.
pub(crate) async fn rule_of_source(
    db: &mut Db<'_>,
    key: &[u8],
    source: Option<&Link>,
) -> Result<Option<(Rule, Header)>> {
    let Some(source) = source else { return Ok(None) };
    let Some(state) = peek_state(db, &source.key).await? else { return Ok(None) };
    let rule = state.links.rules.into_iter().find(|rule| rule.destination.answers(source, key));
    Ok(rule.map(|rule| (rule, state.header)))
}

/// Leaves out the links of `key` that their other side has lost.
pub(crate) async fn drop_stale_links(db: &mut Db<'_>, key: &[u8], links: &mut Links) -> Result<()> {
    if rule_of_source(db, key, links.source.as_ref()).await?.is_none() {
        links.source = None;
    }
    for rule in std::mem::take(&mut links.rules) {
        if is_in_force(db, key, &rule.destination).await? {
            links.rules.push(rule);
        }
    }
    Ok(())
}
