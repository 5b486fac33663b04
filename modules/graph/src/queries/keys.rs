//! The operations on a graph that are no queries.

use ferrokit_module::{Db, Result, unless_wrong_type};

use super::Graphs;
use super::execution::{IfAbsent, Target, on_key};
use super::refusals::{DESTINATION_EXISTS, Failure, NO_GRAPH, PROPERTY_COUNT};
use crate::storage::{ConstraintName, GraphType};

const CONSTRAINT_EVENT: &str = "graph.constraint";

/// GRAPH.DELETE: removes a graph, in the same time at any size.
///
/// # Errors
/// The key holds no graph; the engine's errors.
pub async fn delete(db: &mut Db<'_>, key: &[u8]) -> Result<()> {
    let writer = unless_wrong_type(db.write_value::<GraphType>(key).await)?;
    writer.filter(|it| it.exists()).ok_or(NO_GRAPH)?.delete("graph.delete").await?;
    Graphs::of(db.store())?.slow_log.forget(db.keyspace(), key);
    Ok(())
}

/// GRAPH.COPY: copies a graph with its indexes and constraints, and without its expiry.
///
/// # Errors
/// The source holds no graph; the destination exists; the engine's errors.
pub async fn copy(db: &mut Db<'_>, source: &[u8], destination: &[u8]) -> Result<()> {
    let database = db.keyspace();
    let keys = db.key_set([source, destination]);
    let mut scope = db.begin(keys).await;
    let mut inside = db.within(&mut scope);
    require_graph(&mut inside, source).await?;
    if !inside.copy(source, (database, destination), false).await? {
        return Err(DESTINATION_EXISTS);
    }
    inside.persist(destination).await?;
    Graphs::of(db.store())?.slow_log.forget(database, destination);
    db.commit(scope).await
}

/// GRAPH.CONSTRAINT CREATE. If the data violate the constraint, it gets the status `FAILED`, and the
/// result is `false`. The future is not `Send`.
///
/// # Errors
/// The constraint exists, or lacks its index; a limit of queries; the engine's errors.
pub async fn create_constraint(
    db: &mut Db<'_>,
    key: &[u8],
    name: &ConstraintName,
) -> Result<bool, Failure> {
    if !(1..=255).contains(&name.keys.len()) {
        return Err(PROPERTY_COUNT.into());
    }
    let mut holds = false;
    let mut create = |target: &mut Target<'_, '_>| {
        target.write(IfAbsent::BeginEmpty, CONSTRAINT_EVENT, &mut |graph| {
            graph.create_constraint(name)?;
            holds = graph.schema().constraints.last().is_some_and(|it| it.is_operational);
            Ok(())
        })
    };
    on_key(db, key, None, &mut create).await?;
    Ok(holds)
}

/// GRAPH.CONSTRAINT DROP. The future is not `Send`.
///
/// # Errors
/// There is no such graph or constraint; the engine's errors.
pub async fn drop_constraint(
    db: &mut Db<'_>,
    key: &[u8],
    name: &ConstraintName,
) -> Result<(), Failure> {
    let mut remove = |target: &mut Target<'_, '_>| {
        target.write(IfAbsent::Refuse, CONSTRAINT_EVENT, &mut |graph| graph.drop_constraint(name))
    };
    on_key(db, key, None, &mut remove).await
}

pub(crate) async fn verify(db: &mut Db<'_>, key: &[u8]) -> Result<(), Failure> {
    let mut verify = |target: &mut Target<'_, '_>| {
        target.read(IfAbsent::Refuse, &mut |graph| graph.verify()).map(drop)
    };
    on_key(db, key, None, &mut verify).await
}

pub(crate) async fn require_graph(db: &mut Db<'_>, key: &[u8]) -> Result<()> {
    if db.read_value::<GraphType>(key).await?.exists() { Ok(()) } else { Err(NO_GRAPH) }
}
