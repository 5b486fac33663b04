//! [`WriteStop`]: why the server refuses writes. `/health`, INFO and the metrics all ask here.

use ferrokit_protocol::slot_of;

use super::seams::Router;
use super::services::Services;
use crate::persistence::engine_health::EngineTrouble;

/// The gravest comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    Loading,
    EngineFailed,
    DeviceFull,
    EngineFull,
    SaveFailed,
    Maxmemory,
    TooFewReplicas,
    ClusterDown,
    Replica,
    ReadOnly,
}

impl Cause {
    pub const ALL: [Self; 10] = [
        Self::Loading,
        Self::EngineFailed,
        Self::DeviceFull,
        Self::EngineFull,
        Self::SaveFailed,
        Self::Maxmemory,
        Self::TooFewReplicas,
        Self::ClusterDown,
        Self::Replica,
        Self::ReadOnly,
    ];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Loading => "loading",
            Self::EngineFailed => "engine_failed",
            Self::DeviceFull => "device_full",
            Self::EngineFull => "engine_full",
            Self::SaveFailed => "save_failed",
            Self::Maxmemory => "maxmemory",
            Self::TooFewReplicas => "too_few_replicas",
            Self::ClusterDown => "cluster_down",
            Self::Replica => "replica",
            Self::ReadOnly => "read_only",
        }
    }

    /// Whether it stops only the writes that add data.
    const fn is_lack_of_room(self) -> bool {
        matches!(self, Self::DeviceFull | Self::EngineFull | Self::SaveFailed | Self::Maxmemory)
    }

    /// Whether the server is meant to take no writes.
    pub(crate) const fn is_intended(self) -> bool {
        matches!(self, Self::Replica | Self::ReadOnly)
    }
}

/// A cause that holds now.
pub struct WriteStop {
    pub cause: Cause,
    /// One line for people.
    pub reason: String,
}

impl WriteStop {
    pub fn new(cause: Cause, reason: &str) -> Self {
        Self { cause, reason: reason.replace(char::is_control, " ") }
    }

    fn of_engine(trouble: EngineTrouble) -> Self {
        match trouble {
            EngineTrouble::Failed(why) => {
                Self::new(Cause::EngineFailed, &format!("the engine has failed ({why})"))
            }
            EngineTrouble::DeviceFull => {
                Self::new(Cause::DeviceFull, "the device of the data is full")
            }
            EngineTrouble::Full(why) => {
                Self::new(Cause::EngineFull, &format!("the engine is full ({why})"))
            }
        }
    }
}

impl Services {
    /// Whether a client's write of a key would run now. `None` stands for any key.
    pub fn takes_write_of(&self, key: Option<&[u8]>) -> bool {
        self.write_stops().is_empty() && self.leads(key)
    }

    /// Like [`takes_write_of`](Self::takes_write_of), for a write that adds no data. Work that drains
    /// a backlog asks this, because it may be what makes room.
    pub fn takes_draining_of(&self, key: Option<&[u8]>) -> bool {
        self.write_stops().iter().all(|stop| stop.cause.is_lack_of_room()) && self.leads(key)
    }

    /// Whether a key is this server's to write, and no pause is on.
    fn leads(&self, key: Option<&[u8]>) -> bool {
        let now = self.monotonic();
        let is_served = |(router, key): (&dyn Router, &[u8])| router.leads(slot_of(key), now);
        self.clients.pause.check(now).is_none()
            && self.router.as_deref().zip(key).is_none_or(is_served)
    }

    /// All causes that hold now, the gravest first.
    pub(crate) fn write_stops(&self) -> Vec<WriteStop> {
        let persistence = &self.persistence;
        if persistence.is_loading() {
            return vec![WriteStop::new(Cause::Loading, "the engine is not open yet")];
        }
        let is_read_only = ferrokit_engines::is_read_only(&**persistence.engine());
        let mut stops = Vec::from_iter(persistence.engine_trouble().map(WriteStop::of_engine));
        for (holds, cause, reason) in [
            (persistence.stops_writes(), Cause::SaveFailed, "the last save has failed"),
            (persistence.is_out_of_memory(), Cause::Maxmemory, "the data exceeds maxmemory"),
            (self.role.is_replica(), Cause::Replica, "the server is a replica"),
            (is_read_only, Cause::ReadOnly, "the engine was opened read-only"),
        ] {
            stops.extend(holds.then(|| WriteStop::new(cause, reason)));
        }
        stops.extend(self.features.iter().filter_map(|feature| feature.write_stop(self)));
        stops.sort_by_key(|stop| stop.cause as u8);
        stops
    }
}
