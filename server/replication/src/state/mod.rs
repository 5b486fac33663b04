//! [`Replication`]: whom a server follows, and who follows it.
//!
//! This room has the state, which commands read and change without waiting. The threads of the room
//! `links` act on it. `docs/design.md` has the design.
//!
//! | module | subject |
//! |---|---|
//! | [`role`] | the role that the operator has asked for, and the state of the link to the primary |
//! | [`replicas`] | the connected replicas, and what they have acknowledged |
//! | [`stream`] | this server's own stream of changes, and the log that is kept for it |
//! | [`command_streams`] | the commands for replicas that run Redis or Valkey |
//! | [`records`], [`recovery`] | positions, and how the store keeps them; what a start does with them |
//! | [`succession`] | decides whether the data may be replaced |
//! | [`credentials`], [`lineage`], `reign` | how copies of the data are compared; what a primary writes for that |
//! | [`contact`], [`repairs`] | whether a replica may take over; whether the store was repaired |
//! | [`attachment`], `directory` | whether the store is the one copy that acts on other systems; how it knows its files |
//! | [`hooks`] | what the features above this one add |
//! | [`message`], [`framing`], `fields` | the protocol between two ferrokit servers |

pub(crate) mod attachment;
pub(crate) mod command_streams;
pub(crate) mod contact;
pub(crate) mod credentials;
pub mod deliveries;
mod directory;
mod fields;
#[cfg(test)]
mod fixtures;
pub mod framing;
pub mod hooks;
pub(crate) mod lineage;
pub mod message;
pub mod records;
pub mod recovery;
mod reign;
pub mod repairs;
pub mod replicas;
pub mod role;
pub mod stream;
pub(crate) mod succession;

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use ferrokit_redis::{Refusal, Store};
use ferrokit_server_core::commands::Services;
use ferrokit_server_core::commands::per_client::PerClient;
use ferrokit_server_core::commands::seams::{Assembly, READ_ONLY, ReplicaSet};
use ferrokit_server_core::configuration::settings::Settings;
use ferrokit_server_core::configuration::settings::primary::Primary;
use ferrokit_server_core::scripts::Libraries;

use self::attachment::Attachment;
use self::command_streams::{CommandStreams, Extent};
use self::hooks::Hooks;
use self::records::Contact;
use self::reign::Reign;
use self::replicas::{Introduction, Replicas};
use self::role::{Phase, Role};
use self::stream::Stream;
use crate::parameters::ReplicationSettings;

/// Why a replica of an earlier release is refused.
pub(crate) const NEEDS_UPGRADE: &str = "this server has or has had tenants, which the replica cannot \
    hold: upgrade the replica to a current full server, ferrokit-server";
const STALE: Refusal = Refusal::text(
    "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.",
);
const TOO_FEW_REPLICAS: Refusal = Refusal::text("NOREPLICAS Not enough good replicas to write.");

/// The state of replication.
pub struct Replication {
    pub role: Role,
    pub replicas: Arc<Replicas>,
    pub stream: Stream,
    pub command_streams: Arc<CommandStreams>,
    pub(crate) counts: Counts,
    /// What connections have said in REPLCONF.
    pub(crate) introductions: PerClient<Introduction>,
    pub hooks: Hooks,
    attachment: Attachment,
    contact: Mutex<Contact>,
    reign: tokio::sync::Mutex<Option<Reign>>,
    settings: Arc<Settings>,
}

/// What INFO shows of past work.
#[derive(Default)]
pub(crate) struct Counts {
    pub(crate) full_syncs: AtomicU64,
    pub(crate) resumptions: AtomicU64,
    pub(crate) refused_resumptions: AtomicU64,
    /// How often a change of the primary did not fit the data here.
    pub(crate) divergences: AtomicU64,
    /// How often a replica has kept its data rather than take those of this server.
    pub(crate) objections: AtomicU64,
    /// How often Redis or Valkey has asked for a full sync in vain.
    pub(crate) redis_refusals: AtomicU64,
    pub(crate) input_bytes: AtomicU64,
    pub(crate) output_bytes: AtomicU64,
    pub(crate) input_rate: Rate,
    pub(crate) output_rate: Rate,
}

impl Counts {
    /// Call it once a second.
    pub(crate) fn tick(&self) {
        self.input_rate.note(self.input_bytes.load(Relaxed));
        self.output_rate.note(self.output_bytes.load(Relaxed));
    }
}

/// How much a count has grown in the last second.
#[derive(Default)]
pub(crate) struct Rate {
    count: AtomicU64,
    growth: AtomicU64,
}

impl Rate {
    fn note(&self, count: u64) {
        self.growth.store(count.saturating_sub(self.count.swap(count, Relaxed)), Relaxed);
    }

    pub(crate) fn get(&self) -> u64 {
        self.growth.load(Relaxed)
    }
}

impl Replication {
    pub fn new(assembly: &Assembly) -> Self {
        let env = &assembly.host.env;
        let settings = &assembly.settings;
        Self {
            role: Role::new(assembly),
            replicas: Arc::new(Replicas::new(Arc::clone(&env.clock))),
            stream: Stream::new(env),
            command_streams: Arc::new(CommandStreams::new(env, settings)),
            counts: Counts::default(),
            introductions: PerClient::default(),
            hooks: Hooks::default(),
            attachment: Attachment::default(),
            contact: Mutex::default(),
            reign: tokio::sync::Mutex::default(),
            settings: Arc::clone(settings),
        }
    }

    /// The command stream whose id and offset the server shows as its own. Tools compare those with
    /// the replicas'.
    pub(crate) fn shown_command_stream(&self) -> Option<Extent> {
        let has_own = self.role.is_replica() || self.stream.status().kept_from.is_some();
        self.command_streams.extents().next().filter(|_| !has_own)
    }

    /// The replicas that count for `min-replicas-to-write`, if that is in force.
    pub(crate) fn good_replicas(&self) -> Option<usize> {
        let lag_secs_max = self.settings.min_replicas_max_lag.get_unsigned();
        let is_in_force = self.settings.min_replicas_to_write.get() > 0 && lag_secs_max > 0;
        is_in_force.then(|| self.replicas.count_heard_within(lag_secs_max))
    }
}

#[async_trait(?Send)]
impl ReplicaSet for Replication {
    async fn recover(&self, server: &Services) -> ferrokit_engine::Result<()> {
        Self::recover(self, server).await
    }

    fn check_attached(&self) -> Result<(), Refusal> {
        Self::check_attached(self)
    }

    fn check_write(&self) -> Result<(), Refusal> {
        if self.role.is_replica() {
            return Err(READ_ONLY);
        }
        let needed = self.settings.min_replicas_to_write.get_unsigned();
        match self.good_replicas() {
            Some(good) if (good as u64) < needed => Err(TOO_FEW_REPLICAS),
            _ => Ok(()),
        }
    }

    fn check_freshness(&self) -> Result<(), Refusal> {
        let is_stale = !self.settings.replication().replica_serve_stale_data.get()
            && self.role.is_replica()
            && self.role.link().phase != Phase::Connected;
        if is_stale { Err(STALE) } else { Ok(()) }
    }

    fn primary(&self) -> Option<Primary> {
        self.role.order().primary
    }

    fn offset(&self, store: &Store) -> u64 {
        self.stream.offset(store)
    }

    fn note_libraries(&self, libraries: &Arc<Libraries>) {
        self.command_streams.note_libraries(libraries);
    }

    async fn change_id(&self, store: &Store) -> ferrokit_engine::Result<()> {
        self.command_streams.end_all("DEBUG CHANGE-REPL-ID was sent");
        self.stream.end(store).await
    }
}
