//! Follows Redis or Valkey: loads their RDB file, and runs the commands after it.
//!
//! A command is not written together with its offset. So the offset is stored only when the link
//! ends, and a crash costs a full sync, as it does for a replica of Redis.

use std::convert::Infallible;
use std::io::{self, BufRead, Read};
use std::time::Duration;

use ferrokit_engine::Durability;
use ferrokit_redis::rdb::{self, LoadOptions, Loaded, RdbError};
use ferrokit_redis::records::is_lasting;
use ferrokit_redis::{Store, Tally};
use ferrokit_server_core::commands::importing;
use ferrokit_server_core::configuration::config::AppendFsync;
use ferrokit_server_core::persistence::shard_file::ShardFields;
use ferrokit_server_core::system::pool;

use super::fault::{Fault, Result};
use super::full_sync::FullSync;
use super::handshake::RedisStart;
use super::link::{Link, TICK};
use super::runner::{Ran, Runner};
use super::{ReplicationServices, incumbent, promotion};
use crate::state::lineage::Cause;
use crate::state::records::{self, Id, Progress, RedisPosition};
use crate::state::role::Phase;
use crate::state::succession::{Incumbent, RedisSource, Source};

const ACK_TIME: Duration = Duration::from_millis(500);
/// A command that has failed with this has changed nothing, and can be tried again.
const LACK_OF_SPACE: &str = "MISCONF There is no space left";
const RECLAIM_TIME: Duration = Duration::from_millis(100);
/// The length of the random text that ends a file which was sent without its length.
const END_MARK_BYTES: usize = 40;

pub(super) fn follow(mut link: Link<'_>, own: &Incumbent, start: RedisStart) -> Result<Infallible> {
    let services = link.services;
    let RedisStart { stream, mut offset, database, source } = start;
    let database = match database {
        Some(database) => {
            // This ends a failover, before anything can fail: the other server leads.
            services.state.role.note_fulfilled(link.order);
            services.host.wait(promotion::note_primary(services, link.primary))?;
            tracing::info!(primary = %link.primary, "replication resumes from the backlog");
            database
        }
        None => {
            let untold = RedisSource { run: stream, stream, ..RedisSource::default() };
            sync(&mut link, own, source.unwrap_or(untold))?
        }
    };
    services.host.wait(records::put(services.store(), &Progress::Unknown, Durability::Os))?;
    services.host.wait(services.store().bypass_feeds())?;
    let position = RedisPosition { stream, offset };
    services.host.wait(services.state.note_contact(services.store(), Some(position)))?;
    let role = &services.state.role;
    role.change_link(link.order, |status| status.stream = Some(stream));
    role.note_connected(link.order);
    let runtime = pool::runtime()?;
    let _inside = runtime.enter();
    let mut runner = Runner::new(services, link.client.clone(), database);
    let Err(fault) = runtime.block_on(run_commands(&mut link, &mut runner, &mut offset));
    if !fault.is_final {
        // As durable as the data: if those are not logged, the offset must not outlive them.
        let progress = Progress::Redis { stream, offset, database: runner.database() };
        services.host.wait(records::put(services.store(), &progress, Durability::Memory))?;
    }
    Err(fault)
}

/// Replaces the data by the file that follows. Returns the database of the first command.
fn sync(link: &mut Link<'_>, own: &Incumbent, source: RedisSource) -> Result<u32> {
    let Link { services, order, primary, .. } = *link;
    if link.order.failover.is_some() {
        // The other server leads, even if its file never comes.
        services.state.role.note_fulfilled(link.order);
    }
    services.state.role.change_link(link.order, |status| {
        status.phase = Phase::Sync;
        status.synced_bytes = 0;
    });
    let approval = incumbent::judge(link, own, Source::Redis(source))?;
    let announced = link.read_line()?;
    let mark = announced.strip_prefix("$EOF:").filter(|mark| mark.len() == END_MARK_BYTES);
    if mark.is_none() && announced.strip_prefix('$').is_none_or(|len| len.parse::<u64>().is_err()) {
        return Err(Fault::passing(format!("the primary sends no file, but: {announced:.300}")));
    }
    // The replicas of this server stay in the dataset, and find the replacement in its lineage.
    let dataset = own.credentials.dataset.unwrap_or_else(|| Id::random(&*services.host.env.random));
    let kept = services.host.wait(own_definitions(services.store()));
    let mut database = None;
    FullSync { services, order, primary, own, dataset }.run(approval, |target| {
        let loaded = load(link, target)?;
        mark.map_or(Ok(()), |mark| read_end_mark(link, mark))?;
        if source.keys.is_none() {
            let counted = Source::Redis(RedisSource { keys: Some(loaded.keys), ..source });
            incumbent::judge(link, own, counted)?;
        }
        let libraries: Vec<&[u8]> = loaded.libraries.iter().map(Vec::as_slice).collect();
        services.host.wait(target.set_libraries(&libraries, &mut Tally::default()))?;
        let mut fields = ShardFields::of_file(&loaded)?;
        if let Some(kept) = kept {
            fields.records.extend(kept.records);
            fields.feeds = kept.feeds;
        }
        services.host.wait(importing::store_definitions(target, &loaded, fields))?;
        let mut lineage = own.credentials.lineage.clone();
        services.host.wait(lineage.begin_epoch(target, Cause::Replacement))?;
        services.statistics.of_applier().changes.add(loaded.keys);
        database = loaded.aux("repl-stream-db").and_then(|number| number.parse().ok());
        Ok(Progress::Unknown)
    })?;
    // It is -1 if the stream begins with a SELECT.
    Ok(services.store().database(database.unwrap_or(0).max(0))?.0)
}

/// The feeds and pipelines. Redis has only their streams, so a full sync keeps them.
async fn own_definitions(store: &Store) -> Option<ShardFields> {
    let read = ShardFields::of_store(store, None).await;
    // A full sync is what mends a damaged store.
    let tell = |error: &_| tracing::warn!(%error, "the full sync gives up feeds and pipelines");
    let mut fields = read.inspect_err(tell).ok()?;
    fields.records.retain(|name, _| is_lasting(name));
    Some(fields)
}

fn read_end_mark(link: &mut Link<'_>, mark: &str) -> Result<()> {
    let mut end = [0; END_MARK_BYTES];
    link.read_exact(&mut end)?;
    if end != mark.as_bytes() {
        return Err(Fault::passing("the primary's file does not end with its mark"));
    }
    Ok(())
}

fn load(link: &mut Link<'_>, target: &Store) -> Result<Loaded> {
    let services = link.services;
    let mut input = KeptAlive(link);
    let uses_second_thread = !services.host.background.is_stepped();
    let options = LoadOptions { uses_second_thread, ..LoadOptions::default() };
    let mut ignore = |_: &rdb::Progress| {};
    let loading = rdb::load(target, &mut input, options, &mut ignore);
    let loaded = services.host.wait(loading).map_err(|error| match error {
        RdbError::Io { error, .. } => error.into(),
        RdbError::Store(refusal) => refusal.into(),
        error => Fault::lasting(format!("the primary's file: {error}")),
    })?;
    if loaded.skipped.count > 0 {
        return Err(Fault::lasting(format!("this server cannot hold {}", loaded.skipped)));
    }
    Ok(loaded)
}

/// Reads a file from the primary, which drops a replica that sends nothing for long.
struct KeptAlive<'k, 'l>(&'k mut Link<'l>);

impl Read for KeptAlive<'_, '_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(out)?;
        self.consume(count);
        Ok(count)
    }
}

impl BufRead for KeptAlive<'_, '_> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        let link = &mut *self.0;
        if link.unread().is_empty() && link.services.monotonic() >= link.sent_at + ACK_TIME {
            link.send(b"\n")?;
        }
        link.fill_buf()
    }

    fn consume(&mut self, bytes: usize) {
        self.0.skip(bytes);
    }
}

/// `offset` stays before a MULTI until its EXEC has run.
async fn run_commands(
    link: &mut Link<'_>,
    runner: &mut Runner<'_>,
    offset: &mut u64,
) -> Result<Infallible> {
    let services = link.services;
    let mut read = *offset;
    let mut reclaimed_at = services.monotonic();
    let mut noted_at = reclaimed_at;
    // After a file without a length, Redis waits for this before it sends commands.
    acknowledge(link, runner, *offset).await?;
    loop {
        loop {
            let len = match runner.run_next(link.unread()).await? {
                Ran::Nothing => break,
                Ran::Command(len) => len,
                Ran::Failure(_, why) if why.contains(LACK_OF_SPACE) => {
                    return Err(Fault::passing(why));
                }
                Ran::Failure(_, why) => return Err(Fault::lasting(why)),
                Ran::AckRequest(len) => acknowledge(link, runner, *offset).await.map(|()| len)?,
            };
            link.skip(len);
            read = read.saturating_add(len as u64);
            if !runner.is_in_transaction() {
                *offset = read;
            }
        }
        services.state.role.change_link(link.order, |status| status.offset = *offset);
        let now = services.monotonic();
        if now >= noted_at + ACK_TIME {
            note_offset(services, *offset).await?;
            noted_at = now;
        }
        if now >= link.sent_at + ACK_TIME {
            acknowledge(link, runner, *offset).await?;
        }
        if now >= reclaimed_at + RECLAIM_TIME {
            if let Err(refusal) = services.store().reclaim_for_a_while().await {
                tracing::debug!(%refusal, "pages are reclaimed later");
            }
            reclaimed_at = services.monotonic();
        }
        link.receive(TICK)?;
    }
}

/// After a crash, this offset tells whether the primary has gone back in time.
async fn note_offset(services: &ReplicationServices, offset: u64) -> Result<()> {
    let replication = &services.state;
    if let Some(noted) = replication.contact().redis.filter(|noted| noted.offset != offset) {
        replication.note_contact(services.store(), Some(RedisPosition { offset, ..noted })).await?;
    }
    Ok(())
}

async fn acknowledge(link: &mut Link<'_>, runner: &Runner<'_>, offset: u64) -> Result<()> {
    let persistence = &link.services.persistence;
    persistence.committed(runner.ticket).await?;
    let offset = offset.to_string();
    let offset = offset.as_bytes();
    if persistence.is_durable() && link.services.settings.appendfsync.get() != AppendFsync::No {
        persistence.engine().sync(Durability::Synced).await?;
        return Ok(link.send_command(&[b"REPLCONF", b"ACK", offset, b"FACK", offset])?);
    }
    Ok(link.send_command(&[b"REPLCONF", b"ACK", offset])?)
}
