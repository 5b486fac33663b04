//! `ferrokit-server cluster-backup`: fetches an RDB file from each primary.
//!
//! Each file tells which slots it has. Those that have moved away meanwhile, or whose primary has
//! failed, are fetched from their new owner in the next round.

use std::fs::File;
use std::os::unix::fs::OpenOptionsExt;
use std::process::ExitCode;
use std::time::Duration;

use ferrokit_engine::Result;
use ferrokit_module::Module;
use ferrokit_server_core::commands::seams::{Copies, Kept};
use ferrokit_server_core::configuration::settings::paths::absolute;
use ferrokit_server_replication::state::message::TENANTS_CAPABILITY;
use ferrokit_slots::SlotSet;
use ferrokit_storage::Host;
use ferrokit_storage::atomic_file::join;
use futures_util::future::join_all;

use super::super::progress::{Ticker, tell};
use super::super::{Arguments, Tool};
use super::connection::Access;
use super::layout::Layout;
use super::{block_on, failed, refused};

pub(in super::super) const TOOL: Tool = Tool {
    name: "cluster-backup",
    usage: "ADDRESS DIRECTORY [CONFIGURATION] [OPTION]... [--NAME VALUE...]...",
    summary: "Writes the keys, functions and indexes of a running cluster to a directory",
    details: "\
ADDRESS is any server of the cluster: host:port, or redis://user:password@host:port. REDISCLI_AUTH
supplies a password that is left out. DIRECTORY must be absent or empty. Slots may move meanwhile.

  --tls                  Uses TLS, with --tls-ca-cert-file, --tls-cert-file and --tls-key-file
  --wait SECONDS         How long to try again for a shard that fails. The default is 60
  --allow-missing-slots  Keeps a backup that lacks some slots
  --without-tenants      Backs up only the default tenant of a cluster that has others
",
    run,
};

const WAIT_SECS: u32 = 60;
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// Files have this ending until the backup is complete.
const UNFINISHED: &str = ".unfinished";
/// The refusals that no later round would change.
const LASTING: [&str; 6] =
    ["--without-tenants", "NOAUTH", "WRONGPASS", "NOPERM", "REPLCONF option", "no checkpoints"];

struct Backup<'b> {
    host: &'b Host,
    access: Access,
    directory: String,
    patience: Duration,
    allows_missing: bool,
    omits_tenants: bool,
    /// The paths of the files that have arrived, without [`UNFINISHED`].
    files: Vec<String>,
    missing: SlotSet,
}

fn run(mut arguments: Arguments, _: Vec<Module>) -> Result<ExitCode> {
    let uses_tls = arguments.flag("--tls");
    let allows_missing = arguments.flag("--allow-missing-slots");
    let omits_tenants = arguments.flag("--without-tenants");
    let patience = Duration::from_secs(arguments.number("--wait")?.unwrap_or(WAIT_SECS).into());
    let address = arguments.first("ADDRESS")?;
    let directory = absolute(&String::from_utf8_lossy(&arguments.first("DIRECTORY")?));
    let settings = arguments.configure()?.settings;
    let host = &Host::system(settings.io_backend())?;
    let access = Access::new(&address, uses_tls.then_some(settings))?;
    if host.fs.exists(&directory)? && !host.fs.list(&directory)?.is_empty() {
        return Err(refused(format!("{directory} is not empty")));
    }
    let ticker = Ticker::new(&*host.env.clock);
    let missing = SlotSet::all();
    let mut backup = Backup {
        host,
        access,
        directory,
        patience,
        allows_missing,
        omits_tenants,
        files: Vec::new(),
        missing,
    };
    if let Err(error) = block_on(backup.fetch_all()) {
        backup.files.iter().for_each(|path| backup.discard(path));
        return Err(error);
    }
    for path in &backup.files {
        host.fs.rename(&format!("{path}{UNFINISHED}"), path)?;
    }
    host.fs.sync_dir(&backup.directory)?;
    let slots = (&SlotSet::all() - &backup.missing).len();
    tell(&format!("backed up {slots} slots to {} in {:.2} s", backup.directory, ticker.seconds()));
    Ok(ExitCode::SUCCESS)
}

impl Backup<'_> {
    async fn fetch_all(&mut self) -> Result<()> {
        let mut layout = Layout::read(&self.access, &self.access.seed).await?;
        let unassigned = &SlotSet::all() - &layout.assigned();
        if !unassigned.is_empty() && !self.allows_missing {
            return Err(lack(&unassigned, "have no owner"));
        }
        self.tell_omissions().await;
        self.host.fs.create_dir_all(&self.directory)?;
        let clock = &self.host.env.clock;
        let mut progress_at = clock.monotonic();
        let mut pause = PAUSE_MIN;
        for round in 1.. {
            let missed = self.missing.len();
            self.fetch_round(&layout, round).await?;
            if round == 1 || self.missing.len() < missed {
                progress_at = clock.monotonic();
            }
            let is_complete = (&self.missing - &unassigned).is_empty();
            if is_complete || clock.monotonic() > progress_at + self.patience {
                break;
            }
            tokio::time::sleep(pause).await;
            pause = PAUSE_MAX.min(pause * 2);
            layout.refresh(&self.access, round).await;
        }
        if self.files.is_empty() {
            return Err(refused("no primary has sent a slot"));
        }
        if !self.missing.is_empty() {
            if !self.allows_missing {
                return Err(lack(&self.missing, "could not be fetched"));
            }
            tell(&format!("left out the slots {}", self.missing));
        }
        Ok(())
    }

    /// The user of a backup need not be allowed to ask that.
    async fn tell_omissions(&self) {
        let asking =
            async { self.access.connect(&self.access.seed).await?.ask_line("INFO state").await };
        let kept = Kept::all_in(&asking.await.unwrap_or_default());
        if let Some(lacking) = Kept::left_out(&kept, Copies::CLUSTER_BACKUP) {
            tell(&format!("left out: {lacking}"));
        }
    }

    /// Asks all owners at once, so that their moments are close together.
    async fn fetch_round(&mut self, layout: &Layout, round: usize) -> Result<()> {
        let this = &*self;
        let owners = layout.primaries.iter().filter(|it| !(&it.slots & &this.missing).is_empty());
        let fetches = owners.zip(1..).map(async |(owner, number): (_, usize)| {
            let path = join(&this.directory, &format!("part-{round}-{number}.rdb"));
            (this.fetch(&owner.place, &(&owner.slots & &this.missing), &path).await, path)
        });
        let mut outcome = Ok(());
        for (fetched, path) in join_all(fetches).await {
            let slots = fetched.unwrap_or_else(|error| {
                let text = error.to_string();
                let is_local = text.contains(&path);
                if is_local || LASTING.iter().any(|it| text.contains(it)) {
                    outcome = Err(error);
                } else {
                    tell(&text);
                }
                SlotSet::default()
            });
            if slots.is_empty() {
                self.discard(&path);
            } else {
                self.missing = &self.missing - &slots;
                self.files.push(path);
            }
        }
        outcome
    }

    /// Returns the slots that the file has.
    async fn fetch(&self, place: &str, wanted: &SlotSet, path: &str) -> Result<SlotSet> {
        let mut connection = self.access.connect(place).await?;
        if let Some(slots) = connection.info("cluster", "cluster_stranded_ranges").await? {
            tell(&format!("{place}: its stranded keys in the slots {slots} are left out"));
        }
        let wanted = wanted.to_string();
        connection.ask(&[b"REPLCONF", b"rdb-only", b"1", b"rdb-slots", wanted.as_bytes()]).await?;
        if self.omits_tenants {
            connection.ask_line("REPLCONF rdb-without-tenants 1").await?;
        } else {
            connection.ask(&[b"REPLCONF", b"capa", TENANTS_CAPABILITY.as_bytes()]).await?;
        }
        let slots = SlotSet::parse(&connection.ask_line("SYNC").await?);
        let slots = slots.ok_or_else(|| refused(format!("{place} names no slots for its file")))?;
        let mut options = File::options();
        options.write(true).create_new(true).mode(0o600);
        let mut file = options.open(format!("{path}{UNFINISHED}")).map_err(failed(path))?;
        let bytes = connection.receive_file(&mut file, path).await?;
        // The other servers go on sending meanwhile.
        let synced = tokio::task::spawn_blocking(move || file.sync_all()).await;
        synced.unwrap_or_else(|error| Err(error.into())).map_err(failed(path))?;
        tell(&format!("{place}: {} slots in {bytes} bytes", slots.len()));
        Ok(slots)
    }

    fn discard(&self, path: &str) {
        // The file may not exist, and a restore does not read it.
        _ = self.host.fs.remove_file(&format!("{path}{UNFINISHED}"));
    }
}

fn lack(slots: &SlotSet, why: &str) -> ferrokit_engine::Error {
    refused(format!("the slots {slots} {why}; --allow-missing-slots backs up the others"))
}
