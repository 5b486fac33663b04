//! `ferrokit-server restore`: makes a new store with the data of a moment in an archive.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::sync::Arc;

use ferrokit_archive::{Target, time};
use ferrokit_engine::{Error, KvEngine, Result};
use ferrokit_module::Module;
use ferrokit_redis::{Store, rdb};
use ferrokit_server_core::commands::importing::error_of;
use ferrokit_server_core::configuration::settings::paths::absolute;
use ferrokit_server_core::persistence::archive::archive_at;
use ferrokit_server_core::server::program::show;
use ferrokit_server_core::tenants::erasures::Finished;
use ferrokit_server_replication::state::records::SYNCING_KEY;
use ferrokit_server_replication::state::recovery;
use ferrokit_storage::Host;

use super::progress::tell;
use super::{Arguments, Tool};

pub(crate) const TOOL: Tool = Tool {
    name: "restore",
    usage: "[CONFIGURATION] (--to TIME | --list) [OPTION]... [--NAME VALUE...]...",
    summary: "Makes a new store with the data of a moment in an archive",
    details: "\
The other arguments name the new store as they do for the server: --engine URL, and --dir. Its
directory must be absent or empty, and its engine that of the archived store. The archive is only
read, and a server may be writing to it. An encrypted one needs --archive-key-file.

  --from URL     The archive: a directory or an object store. The default is archive-url
  --to TIME      A time with its offset, such as 2027-01-05T10:00:00.250Z; or latest
  --timeline ID  Chooses among timelines that have the same moment. The default is the newest
  --list         Shows the moments that can be restored, and when databases were flushed
",
    run,
};

fn run(mut arguments: Arguments, _: Vec<Module>) -> Result<ExitCode> {
    let target = take_target(&mut arguments)?;
    // A directory is made absolute, because `dir` is entered later.
    let from = arguments.value("--from")?;
    let from = from.map(|it| if it.is_empty() || it.contains("://") { it } else { absolute(&it) });
    let settings = arguments.configure()?.settings;
    let location = from.unwrap_or_else(|| settings.archive_url.to_text());
    if location.is_empty() {
        return Err(Error::invalid(TOOL.name, "name the archive with --from or archive-url"));
    }
    let archive = archive_at(location, &settings);
    let host = Host::system(settings.io_backend())?;
    let Some(target) = target else {
        let listing = archive.list_with_intents(&host, Store::is_intent)?;
        return show(&listing.to_string()).map(|()| ExitCode::SUCCESS);
    };
    let url = settings.engine_to_adopt(&host)?;
    let finish = |engine: &Arc<dyn KvEngine>| {
        let store = Store::without_accesses(Arc::clone(engine), &host.env);
        host.wait(check_whole(&store))?;
        host.wait(store.finish_interrupted_commit())?;
        host.wait(store.finish_commits_of_tenants())?;
        host.wait(forget_erasures(&store))?;
        host.wait(recovery::note_restored(&store))
    };
    let recovered = archive.restore(&host, target, &url, finish)?;
    tell(&format!(
        "restored {} into {}: the checkpoint of {} and {} writes, on timeline {}",
        time::format(recovered.time),
        absolute(url.path()),
        time::format(recovered.checkpoint),
        recovered.writes,
        recovered.timeline,
    ));
    Ok(ExitCode::SUCCESS)
}

/// The new files are made from an older checkpoint and its log, which may have the data of erased
/// tenants. So the server must erase them again.
async fn forget_erasures(store: &Store) -> Result<()> {
    if store.tenant_records().await?.is_empty() {
        return Ok(());
    }
    let none = BTreeMap::new();
    Finished::load(store).await?.store_with(&none, &none, store).await
}

pub(crate) async fn check_whole(store: &Store) -> Result<()> {
    let is_syncing = store.replication_record(SYNCING_KEY).await?.is_some();
    if is_syncing || rdb::has_unfinished_load(store).await.map_err(error_of)? {
        let why = "at that moment a full sync or an import had brought only a part of the data; \
                   --list shows its beginning as a flush";
        return Err(Error::invalid(TOOL.name, why));
    }
    Ok(())
}

/// Returns `None` for `--list`.
fn take_target(arguments: &mut Arguments) -> Result<Option<Target>> {
    let timeline = arguments.value("--timeline")?.map(|id| id.parse()).transpose()?;
    let target = match (arguments.value("--to")?.as_deref(), arguments.flag("--list")) {
        (None, true) if timeline.is_none() => return Ok(None),
        (_, true) => return Err(arguments.refused("--list goes without --to and --timeline")),
        (None, false) => return Err(arguments.refused("--to or --list is missing")),
        (Some("latest"), false) => Target::latest(),
        (Some(text), false) => Target::at(time::parse(text)?),
    };
    Ok(Some(timeline.map_or(target, |timeline| target.on_timeline(timeline))))
}
