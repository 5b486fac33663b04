//! `ferrokit-server cluster-restore`: fills a running cluster from a backup, from archives or from
//! checkpoints.

use std::process::ExitCode;
use std::sync::Arc;

use ferrokit_archive::time;
use ferrokit_engine::{Result, UnixMillis};
use ferrokit_module::Module;
use ferrokit_redis::Store;
use ferrokit_server_cluster::state::slot_keys::has_keys;
use ferrokit_server_core::commands::importing::error_of;
use ferrokit_server_core::configuration::settings::Settings;
use ferrokit_server_core::configuration::settings::paths::absolute;
use ferrokit_server_core::persistence::archive::archive_at;
use ferrokit_server_core::persistence::setups::take_setups;
use ferrokit_slots::SlotSet;
use ferrokit_storage::Host;

use super::super::progress::{Ticker, tell};
use super::super::{Arguments, Tool};
use super::choice::{choose, choose_records};
use super::connection::Access;
use super::loading::{Loading, find_targets, measure};
use super::sources::{Source, Unpacker, part_name};
use super::tenants::RestoredTenant;
use super::{block_on, refused};

pub(in super::super) const TOOL: Tool = Tool {
    name: "cluster-restore",
    usage: "(ADDRESS | --check) [CONFIGURATION] [--from SOURCE]... [OPTION]... [--NAME VALUE...]...",
    summary: "Fills a running cluster of any size from a backup, or from archives",
    details: "\
ADDRESS is any server of the cluster, as for cluster-backup. The sources are read and checked first.
Then the cluster is down until it has all keys. Its primaries keep their slots; if some slots have
no owner, all are spread evenly. It joins no region and feeds no sink until it gets ATTACH.

  --from SOURCE          A directory of RDB files, or one file; with --to, an archive. Repeatable
  --to TIME              A time with its offset, such as 2027-01-05T10:00:00.250Z; or latest
  --store URL            A checkpoint or a stopped store, such as lsm:./checkpoint. Repeatable
  --check                Only reads and checks the sources
  --replace              Deletes the keys, functions, indexes and feeds that the cluster has
  --drop-other-tenants   With --replace: drops the tenants of the cluster that the sources lack
  --allow-missing-slots  Leaves the slots empty that no source has
  --refuse-feeds         Fails if the sources have feeds, whose consumers would have to start over
  --scratch DIRECTORY    Where the sources are unpacked. The default is the working directory
  --scratch-options TEXT Engine options for that, such as memory=2GiB
  --tls                  Uses TLS, with --tls-ca-cert-file, --tls-cert-file and --tls-key-file
",
    run,
};

/// What `--from` names.
#[derive(Clone, Copy)]
enum Kind {
    Files,
    /// At this moment, or at their latest.
    Archives(Option<UnixMillis>),
}

struct Inputs {
    kind: Kind,
    from: Vec<String>,
    stores: Vec<String>,
}

fn run(mut arguments: Arguments, modules: Vec<Module>) -> Result<ExitCode> {
    let inputs = Inputs::take(&mut arguments)?;
    let uses_tls = arguments.flag("--tls");
    let replaces = arguments.flag("--replace");
    let drops_other_tenants = arguments.flag("--drop-other-tenants");
    if drops_other_tenants && !replaces {
        return Err(arguments.refused("--drop-other-tenants needs --replace"));
    }
    let allows_missing = arguments.flag("--allow-missing-slots");
    let refuses_feeds = arguments.flag("--refuse-feeds");
    let scratch = absolute(arguments.value("--scratch")?.as_deref().unwrap_or("."));
    let options = arguments.value("--scratch-options")?.unwrap_or_default();
    let address = match arguments.flag("--check") {
        true if replaces || uses_tls => return Err(arguments.refused("--check uses no cluster")),
        true => None,
        false => Some(arguments.first("ADDRESS")?),
    };
    let settings = arguments.configure()?.settings;
    let tls = uses_tls.then(|| Arc::clone(&settings));
    let access = address.map(|address| Access::new(&address, tls)).transpose()?;
    if let Some(access) = &access {
        // The unpacking may take long, so a wrong cluster is refused before it.
        block_on(async { find_targets(access, replaces).await.map(drop) })?;
    }

    let host = Host::system(settings.io_backend())?;
    let clock = &*host.env.clock;
    let ticker = Ticker::new(clock);
    let template = Arc::new(store_with(&host, modules)?);
    let mut unpacker = Unpacker::new(&host, &template, &scratch, options)?;
    let mut sources = inputs.unpack(&mut unpacker, &settings)?;
    distribute_slots(&mut sources, allows_missing)?;
    let sources = &sources;
    tell_of_feeds(sources, refuses_feeds)?;
    let candidates = Vec::from_iter(sources.iter().map(|it| (&*it.name, &it.metadata.records)));
    let records = &choose_records(&candidates).ok_or_else(|| refused("no source has a slot"))?;
    let tenants = &host.wait(RestoredTenant::all_of(sources, &host.env))?;
    if !tenants.is_empty() {
        tell(&format!("the sources have {} tenants", tenants.len()));
    }
    let Some(access) = access else {
        let keys = block_on(measure(sources, &SlotSet::all()))?.keys;
        tell(&format!("the sources can be restored, and have {keys} keys"));
        return Ok(ExitCode::SUCCESS);
    };
    let hooks = Arc::clone(&template);
    let hooked = Arc::new(move |key: &[u8]| hooks.is_hooked(key));
    let loading =
        Loading { clock, sources, records, tenants, hooked, replaces, drops_other_tenants };
    let keys = block_on(loading.run(&access))?;
    tell(&format!("restored {keys} keys in {:.2} s", ticker.seconds()));
    Ok(ExitCode::SUCCESS)
}

impl Inputs {
    fn take(arguments: &mut Arguments) -> Result<Self> {
        let kind = match arguments.value("--to")?.as_deref() {
            None => Kind::Files,
            Some("latest") => Kind::Archives(None),
            Some(text) => Kind::Archives(Some(time::parse(text)?)),
        };
        let mut inputs = Self { kind, from: Vec::new(), stores: Vec::new() };
        while let Some(from) = arguments.value("--from")? {
            // `dir` is entered later.
            inputs.from.push(if from.contains("://") { from } else { absolute(&from) });
        }
        while let Some(url) = arguments.value("--store")? {
            inputs.stores.push(url);
        }
        let needs_from = inputs.stores.is_empty() || matches!(kind, Kind::Archives(_));
        if needs_from && inputs.from.is_empty() {
            return Err(arguments.refused("--from is missing"));
        }
        Ok(inputs)
    }

    fn unpack(&self, unpacker: &mut Unpacker<'_>, settings: &Settings) -> Result<Vec<Source>> {
        let mut sources = Vec::new();
        for url in &self.stores {
            sources.push(unpacker.store(url)?);
        }
        for from in &self.from {
            match self.kind {
                Kind::Files => sources.extend(unpacker.files(from)?),
                Kind::Archives(moment) => {
                    let archive = archive_at(from.clone(), settings);
                    sources.extend(unpacker.archive(from, &archive, moment)?);
                }
            }
        }
        let is_any_left_out = sources.len() < self.stores.len() + self.from.len();
        if is_any_left_out && sources.iter().all(|it| it.claim.is_none()) {
            return Err(refused("no archive of a shard has that moment"));
        }
        Ok(sources)
    }
}

/// An empty store with the types and hooks of the modules.
fn store_with(host: &Host, mut modules: Vec<Module>) -> Result<Store> {
    let mut store = Store::without_accesses(ferrokit_engines::open(host, "memory:")?, &host.env);
    for (_, setup) in take_setups(&mut modules) {
        host.wait(setup(&mut store)).map_err(error_of)?;
    }
    Ok(store)
}

/// Gives each source its slots, and drops the sources without any.
fn distribute_slots(sources: &mut Vec<Source>, allows_missing: bool) -> Result<()> {
    let claims: Vec<_> = sources.iter().filter_map(|it| it.claim.clone()).collect();
    let mut missing = SlotSet::all();
    for (source, slots) in sources.iter_mut().filter(|it| it.claim.is_some()).zip(choose(&claims)) {
        tell(&format!("{}: {} slots", source.name, slots.len()));
        missing = &missing - &slots;
        source.slots = slots;
    }
    for source in sources.iter_mut().filter(|it| it.claim.is_none()) {
        let name = &source.name;
        tell(&format!("{name} names no slots, and supplies those that no other source names"));
        source.slots = missing.clone();
    }
    if !claims.is_empty() && !missing.is_empty() {
        let lack = format!("no source has the slots {missing}");
        if !allows_missing {
            return Err(refused(format!("{lack}; --allow-missing-slots restores the others")));
        }
        tell(&lack);
    }
    block_on(tell_of_stranded_keys(sources))?;
    sources.retain(|source| !source.slots.is_empty());
    Ok(())
}

fn tell_of_feeds(sources: &[Source], refuses: bool) -> Result<()> {
    let mut parts = sources.iter().flat_map(|source| {
        let tenants = source.tenants.iter();
        let of_tenants = tenants.map(|(name, it)| (part_name(&source.name, name), &it.metadata));
        [(source.name.clone(), &source.metadata)].into_iter().chain(of_tenants)
    });
    let Some((name, _)) = parts.find(|(_, metadata)| !metadata.feeds.is_empty()) else {
        return Ok(());
    };
    if refuses {
        return Err(refused(format!("{name} has feeds, whose consumers would have to start over")));
    }
    tell("the feeds go on after their restored entries, with a new snapshot");
    Ok(())
}

async fn tell_of_stranded_keys(sources: &[Source]) -> Result<()> {
    let claims = || sources.iter().filter_map(|it| Some((it, &it.claim.as_ref()?.holdings)));
    let taken: Vec<_> =
        claims().flat_map(|(source, it)| it.within(&source.slots).provenances).collect();
    for (source, holdings) in claims() {
        let restored = &(&source.slots | &holdings.owned()) | &holdings.outdated_by(&taken);
        let slots = &holdings.whole() - &restored;
        if !slots.is_empty() && has_keys(&source.store, slots.clone()).await? {
            tell(&format!("{}: its stranded keys in the slots {slots} are left out", source.name));
        }
    }
    Ok(())
}
