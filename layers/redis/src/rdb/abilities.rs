//! [`Abilities`]: which values another server can hold.

use ferrokit_engine::KeyspaceId;
use ferrokit_protocol::refusal::Result;

use super::report::{SkipReason, SkippedKey};
use super::save::Format;
use crate::collection::{Collection, Peeked};
use crate::datatypes::hashes::transfer::LiveFields;
use crate::datatypes::streams::idempotence::Idempotence;
use crate::datatypes::streams::transfer::Holder;
use crate::dump::type_bytes::redis::STREAM_5;
use crate::layout::changes::{Change, Item, Op};
use crate::layout::kind::Kind;
use crate::layout::type_name::{KeyType, TypeName};
use crate::layout::value::Type;
use crate::listeners::events::ClientId;
use crate::store::Store;
use crate::write_path::Tally;

/// Which values a server of Redis or Valkey can hold without a loss.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct Abilities {
    /// The latest format that it loads.
    pub format: Format,
    /// The types of modules whose payloads and commands it shares with this store.
    pub module_types: Vec<TypeName>,
}

impl Abilities {
    /// Those of a server that loads this format, and has these types.
    pub fn new(format: Format, module_types: Vec<TypeName>) -> Self {
        Self { format, module_types }
    }

    /// Why the server cannot hold a key. `None` if it can, or if the key is absent.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn obstacle_of_key(
        &self,
        store: &Store,
        database: KeyspaceId,
        key: &[u8],
    ) -> Result<Option<SkipReason>> {
        let mut tally = Tally::default();
        let mut db = store.db(database, ClientId::default(), &mut tally).unnoticed();
        match db.peek_any(key).await? {
            Some(Peeked::Collection(mut collection)) => self.obstacle_of(&mut collection).await,
            _ => Ok(None),
        }
    }

    pub(super) async fn obstacle_of(
        &self,
        collection: &mut Collection<'_>,
    ) -> Result<Option<SkipReason>> {
        Ok(match collection.kind() {
            Kind::Builtin(Type::Hash) if self.format.dialect().is_none() => {
                let fields = LiveFields::of(collection).await?;
                fields.map(|_| SkipReason::FieldExpiries)
            }
            Kind::Builtin(Type::Stream) if self.format != Format::Redis8_8 => {
                has_additions(collection).await?.then_some(SkipReason::StreamAdditions)
            }
            kind => self.obstacle_of_type(kind.into()),
        })
    }

    /// Checks that the server can repeat a change by its [commands](Change::commands).
    ///
    /// # Errors
    /// The key, with what the server lacks.
    #[inline]
    pub fn check(&self, change: &Change<'_>) -> Result<(), SkippedKey> {
        let Some(key_type) = change.key_type else { return Ok(()) };
        if !matches!(change.op, Op::Create | Op::Update) || change.command.is_empty() {
            return Ok(());
        }
        let obstacle = match key_type {
            KeyType::Builtin(_) => self.obstacle_of_command(change),
            _ => self.obstacle_of_type(key_type),
        };
        let named = |reason| SkippedKey::new(change.database.0.into(), change.key, reason);
        obstacle.map_or(Ok(()), |reason| Err(named(reason)))
    }

    /// Whether the server must not get a change: it does not know `XTRIM ... ACKED`. The `XDEL`
    /// that follows removes the same entries.
    #[inline]
    pub fn skips(&self, change: &Change<'_>) -> bool {
        self.format != Format::Redis8_8
            && change.command == "xtrim"
            && change.items().any(|item| matches!(item, Item::Argument(b"ACKED")))
    }

    fn obstacle_of_type(&self, key_type: KeyType) -> Option<SkipReason> {
        match key_type {
            KeyType::Module(name) if !self.module_types.contains(&name) => {
                Some(SkipReason::Module(name))
            }
            KeyType::Array if self.format != Format::Redis8_8 => Some(SkipReason::Array),
            _ => None,
        }
    }

    /// A command that is not listed here counts as unknown. A replica would skip it, and go on.
    fn obstacle_of_command(&self, change: &Change<'_>) -> Option<SkipReason> {
        let is_newest = self.format == Format::Redis8_8;
        let has_additions =
            |item| matches!(item, Item::Value(payload) if payload.first() == Some(&STREAM_5));
        match change.command {
            "restore" => (!is_newest && change.items().any(has_additions))
                .then_some(SkipReason::StreamAdditions),
            "hpexpireat" | "hpersist" => {
                self.format.dialect().is_none().then_some(SkipReason::FieldExpiries)
            }
            "xcfgset" | "xidmprecord" | "xnack" => {
                (!is_newest).then_some(SkipReason::StreamAdditions)
            }
            command if is_newest || is_in_every_release(command) => None,
            command => Some(SkipReason::Refused(format!("its change needs the command {command}"))),
        }
    }
}

/// Whether Redis 7.2 has a deterministic write command of this name.
#[rustfmt::skip]
fn is_in_every_release(command: &str) -> bool {
    matches!(
        command,
        "set" | "append" | "setrange" | "del" | "unlink" | "rename" | "pexpireat" | "persist"
        | "hset" | "hdel" | "sadd" | "srem"
        | "zadd" | "zrem" | "zremrangebyrank" | "zremrangebyscore" | "zremrangebylex"
        | "lpush" | "rpush" | "lpop" | "rpop" | "linsert" | "lset" | "lrem" | "ltrim"
        | "xadd" | "xdel" | "xtrim" | "xsetid" | "xack" | "xclaim"
    ) || command.starts_with("xgroup ")
}

/// Whether a stream has idempotent producers or their settings, or entries that XNACK has released.
async fn has_additions(stream: &mut Collection<'_>) -> Result<bool> {
    if Idempotence::export(stream).await?.is_some() {
        return Ok(true);
    }
    for (_, group) in Holder::groups(stream).await? {
        if !group.released(stream).await?.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}
