//! What feeds and pipelines do when their store begins a history of its own.

use ferrokit_engine::KeyspaceId;
use ferrokit_redis::keyspaces::METADATA;
use ferrokit_redis::streams::StreamId;
use ferrokit_redis::{ClientId, Db, Result, Tally};
use ferrokit_server_core::commands::Services;

use crate::pipelines::definition::Definition;
use crate::pipelines::{Pipelines, histories, sources};

/// Has the feeds of all tenants tell their consumers to start over.
pub(crate) async fn restart_feeds(server: &Services) -> Result<()> {
    let store = server.store();
    store.restart_feeds().await?;
    let _transition = server.awake_tenants.transition.lock().await;
    for partition in store.partitions_using(METADATA).await? {
        match server.awake_tenants.on(partition) {
            Some(tenant) => tenant.store().restart_feeds().await?,
            None => store.on_partition(partition)?.restart_feeds().await?,
        }
    }
    Ok(())
}

/// The pipelines that lead out of the server.
pub(crate) async fn with_sinks(
    server: &Services,
    pipelines: &Pipelines,
) -> Result<Vec<Definition>> {
    let mut tally = Tally::default();
    let mut db = server.store().db(KeyspaceId::DEFAULT, ClientId::default(), &mut tally);
    let catalog = pipelines.catalog(&mut db).await?;
    Ok(catalog.all().filter(|it| it.sink().is_some()).map(|it| Definition::clone(it)).collect())
}

/// Another copy of the store may give the ids of the next entries to other ones.
pub(crate) async fn begin_histories(server: &Services, pipelines: &Pipelines) -> Result<()> {
    let store = server.store();
    let mut tally = Tally::default();
    for definition in with_sinks(server, pipelines).await? {
        let mut db = store.db(definition.database, ClientId::default(), &mut tally).unnoticed();
        for key in sources::keys(&store.feeds().await?, &definition) {
            begin_history(&mut db, &key, &definition.group()).await?;
        }
    }
    Ok(store.committed(tally.ticket).await?)
}

async fn begin_history(db: &mut Db<'_>, key: &[u8], group: &[u8]) -> Result<()> {
    let mut scope = db.begin_logged(db.key_set([key])).await;
    let inside = &mut db.within(&mut scope);
    if sources::has_group(inside, key, group).await? {
        let last_id = inside.stream_backlog_after(key, StreamId::MAX).await?.position;
        histories::begin(inside, key, group, last_id).await?;
    }
    db.commit(scope).await
}
