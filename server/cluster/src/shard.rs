//! What replication asks of the cluster.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use ferrokit_engine::Result;
use ferrokit_module::Outcome;
use ferrokit_protocol::SlotSet;
use ferrokit_redis::Store;
use ferrokit_redis::rdb::Loaded;
use ferrokit_server_core::commands::context::Context;
use ferrokit_server_core::configuration::settings::primary::Primary;
use ferrokit_server_core::persistence::shard_file::ShardFields;
use ferrokit_server_replication::state::hooks::{FileExtent, ShardHooks, ShardSlots};
use ferrokit_slots::wire::{Holdings, Shard, decode, encode};
use ferrokit_slots::{Gate, View};

use crate::commands::{self, Mode};
use crate::state::Clustering;
use crate::state::slot_keys::holdings_of;

#[async_trait(?Send)]
impl ShardHooks for Clustering {
    async fn follow_source(
        self: Arc<Self>,
        cx: &mut Context<'_>,
        source: Option<Primary>,
    ) -> Outcome {
        commands::follow_source(cx, &Mode(Some(self)), source).await
    }

    fn slots(&self) -> Box<dyn ShardSlots> {
        Box::new(Viewed { view: self.gate.view(), gate: Arc::clone(&self.gate) })
    }
}

struct Viewed {
    view: Arc<View>,
    gate: Arc<Gate>,
}

#[async_trait(?Send)]
impl ShardSlots for Viewed {
    fn is_served(&self, now: Duration) -> bool {
        self.view.is_serving && self.gate.has_lease(now)
    }

    /// A slot that the view gives to another shard may have later writes there, although the store's
    /// record does not say so yet.
    async fn extent(&self, store: &Store, wanted: Option<&SlotSet>) -> Result<FileExtent> {
        let view = &self.view;
        let assigned = view.shard().map(Shard::slots).unwrap_or_default();
        let mut holdings = holdings_of(store).await?.unwrap_or_default();
        if view.shard().is_some_and(|shard| shard.source.is_some()) {
            // A shard keeps no record while it follows Redis, and no slot moves.
            holdings.own(&assigned, store.env().random.next_u64());
        }
        let mut slots = &holdings.owned() & &assigned;
        let mut left_out = &view.foreign | &(&holdings.held() - &holdings.whole());
        if let Some(wanted) = wanted {
            slots = &slots & wanted;
            left_out = &SlotSet::all() - &slots;
        }
        let fields =
            ShardFields::of_store(store, Some(encode(&holdings.within(&slots)).into())).await?;
        Ok(FileExtent { slots, left_out, aux_fields: fields.to_aux_fields() })
    }
}

/// The slots of which a file has all keys. A file of another origin does not tell.
pub fn holdings_of_file(loaded: &Loaded) -> Result<Option<Holdings>> {
    ShardFields::of_file(loaded)?.holdings.map(|bytes| decode(bytes.into())).transpose()
}
