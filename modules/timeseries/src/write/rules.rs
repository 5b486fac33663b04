//! Makes and ends the rules that downsample one series into another.

use ferrokit_module::changes::Steps;
use ferrokit_module::{Db, Result, require};

use crate::aggregate::{Aggregator, Buckets};
use crate::errors;
use crate::stored::{Link, Links, Rule, State, TimeSeries, Writer, drop_stale_links, steps};

/// TS.CREATERULE: from now on, each bucket of `source` that closes adds a sample to `destination`.
///
/// # Errors
/// A key is absent; the keys are the same; the source is a destination; the destination has a
/// rule already; `WRONG_TYPE`; the engine's errors.
pub async fn create_rule(
    db: &mut Db<'_>,
    source: &[u8],
    destination: &[u8],
    aggregator: Aggregator,
    buckets: Buckets,
) -> Result<()> {
    require(source != destination, errors::SAME_KEY)?;
    let id = db.store().env().random.next_u64();
    let keys = db.key_set([source, destination]);
    let mut scope = db.begin(keys).await;
    let mut inside = db.within(&mut scope);
    let mut of_source = state_in_force(&mut inside, source).await?;
    let mut of_destination = state_in_force(&mut inside, destination).await?.links;
    require(of_source.links.source.is_none(), errors::SOURCE_IS_DESTINATION)?;
    require(of_destination.source.is_none(), errors::DESTINATION_IS_TAKEN)?;
    require(of_destination.rules.is_empty(), errors::DESTINATION_IS_SOURCE)?;
    let mut rule = Rule::new(Link { id, key: destination.to_vec() }, aggregator, buckets);
    rule.since = of_source.header.newest.map_or(0, |newest| newest.timestamp + 1);
    of_source.links.rules.push(rule.clone());
    of_destination.source = Some(Link { id, key: source.to_vec() });
    for links in [&of_source.links, &of_destination] {
        require(links.encode().len() <= Links::BYTES_MAX, errors::LONG_RULES)?;
    }
    let describe = |out: &mut Steps| steps::create_rule(out, &rule);
    set_links(&mut inside, source, of_source.links, "ts.createrule:src", describe).await?;
    let linked =
        set_links(&mut inside, destination, of_destination, "ts.createrule:dest", |_| {}).await;
    linked.inspect_err(|failure| inside.spoil_transaction(failure))?;
    db.commit(scope).await
}

/// TS.DELETERULE: ends a rule. The destination keeps its samples.
///
/// # Errors
/// A key is absent; there is no such rule; `WRONG_TYPE`; the engine's errors.
pub async fn delete_rule(db: &mut Db<'_>, source: &[u8], destination: &[u8]) -> Result<()> {
    let keys = db.key_set([source, destination]);
    let mut scope = db.begin(keys).await;
    let mut inside = db.within(&mut scope);
    let mut links = state_in_force(&mut inside, source).await?.links;
    let index = links.rules.iter().position(|rule| rule.destination.key == destination);
    links.rules.remove(index.ok_or(errors::NO_SUCH_RULE)?);
    let describe = |out: &mut Steps| steps::delete_rule(out, destination);
    set_links(&mut inside, source, links, "ts.deleterule:src", describe).await?;
    let ended =
        set_links(&mut inside, destination, Links::default(), "ts.deleterule:dest", |_| {}).await;
    ended.inspect_err(|failure| inside.spoil_transaction(failure))?;
    db.commit(scope).await
}

/// The state of a series, without the links that their other side has lost.
async fn state_in_force(db: &mut Db<'_>, key: &[u8]) -> Result<State> {
    let mut state = State::of(&db.read_value::<TimeSeries>(key).await?)?;
    drop_stale_links(db, key, &mut state.links).await?;
    Ok(state)
}

/// The step of the source also changes the destination of a copy.
async fn set_links(
    db: &mut Db<'_>,
    key: &[u8],
    links: Links,
    event: &'static str,
    describe: impl FnOnce(&mut Steps),
) -> Result<()> {
    let mut writer = Writer::open(db.write_value::<TimeSeries>(key).await?)?;
    writer.state.links = links;
    writer.describe(describe);
    writer.commit(event).await
}
