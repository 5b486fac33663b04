//! [`Share`]: the part of a file that the primary of a shard imports.

use ferrokit_engine::{Error, KeyspaceId, Result};
use ferrokit_redis::rdb::Loaded;
use ferrokit_redis::transfer::Selection;
use ferrokit_server_cluster::shard::holdings_of_file;
use ferrokit_server_cluster::state::slot_keys::selection;
use ferrokit_server_core::commands::importing::{Import, error_of};
use ferrokit_slots::wire::Shard;
use ferrokit_slots::{Gate, SlotSet, View};

const OPERATION: &str = "import";

pub(super) struct Share<'g> {
    gate: &'g Gate,
    slots: SlotSet,
}

impl<'g> Share<'g> {
    /// The import must have begun, because that keeps later moves from beginning.
    pub(super) fn of(gate: &'g Gate) -> Result<Self> {
        let view = gate.view();
        let why = if !view.map.moves.is_empty() || view.map.plan.is_some() {
            "slots are moving: wait for the end, or send CLUSTER CANCELSLOTMIGRATIONS"
        } else if view.map.assigned() != SlotSet::all() {
            "some slots have no owner, so no shard would take their keys"
        } else {
            return Ok(Self { gate, slots: slots_in(&view) });
        };
        Err(Error::invalid(OPERATION, why))
    }

    pub(crate) fn keys(&self) -> Selection {
        selection(&self.slots)
    }

    /// Whether the shard can serve what was loaded.
    pub(super) fn check(&self, import: &Import<'_>, loaded: &Loaded) -> Result<()> {
        let holdings = holdings_of_file(loaded)?;
        let lacking = holdings.map(|it| &self.slots - &it.whole()).unwrap_or_default();
        let feeds = import.host.wait(import.store.feeds()).map_err(error_of)?;
        let why = if slots_in(&self.gate.view()) != self.slots {
            "the slots of this shard have changed meanwhile".to_owned()
        } else if !lacking.is_empty() {
            format!("the file is from another shard, and lacks the slots {lacking}")
        } else if feeds.iter().any(|feed| feed.database != KeyspaceId::DEFAULT) {
            "the file has a feed of another database, and a cluster has only database 0".to_owned()
        } else {
            return Ok(());
        };
        Err(Error::invalid(OPERATION, why))
    }
}

fn slots_in(view: &View) -> SlotSet {
    view.shard().map(Shard::slots).unwrap_or_default()
}
