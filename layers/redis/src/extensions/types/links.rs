//! Values that name each other by their keys, and what RENAME does to them.

use ferrokit_engine::UnixMillis;
use ferrokit_protocol::refusal::{RefusalKind, Result};

use super::describing::LinkedValue;
use super::reader::ValueReader;
use super::writer::ValueWriter;
use crate::db::Db;
use crate::layout::changes::Steps;
use crate::layout::kind::Kind;
use crate::layout::type_name::{KeyType, TypeName};

/// The steps that make the links between a value and another one.
pub(crate) struct LinkSteps {
    pub(crate) other_key: Vec<u8>,
    pub(crate) other_expire_at: Option<UnixMillis>,
    /// The commands on the value itself.
    pub(crate) own: Steps,
    /// The commands on the other value.
    pub(crate) of_other: Steps,
}

impl Db<'_> {
    /// The keys that a RENAME of this key changes too; see
    /// [`ValueType::linked_keys`](super::ValueType::linked_keys). Inside a transaction it changes
    /// them only if that has locked all keys.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn linked_keys(&mut self, key: &[u8]) -> Result<Vec<Vec<u8>>> {
        let Some(KeyType::Module(name)) = self.type_of(key).await? else { return Ok(Vec::new()) };
        let store = self.store;
        let Ok(registered) = store.types().named(name) else { return Ok(Vec::new()) };
        let mut db = self.at(self.keyspace).unnoticed();
        let value = ValueReader::new(db.read_collection(key, Kind::Module(name)).await?);
        Ok(registered.methods.linked_keys(value.state()))
    }

    /// Describes the links of the value with this state. Only its own key need be locked.
    pub(crate) async fn link_steps(
        &mut self,
        name: TypeName,
        key: &[u8],
        state: &[u8],
    ) -> Result<Vec<LinkSteps>> {
        let methods = &self.store.types().named(name)?.methods;
        let value = LinkedValue { key, state };
        let mut links = Vec::new();
        for other_key in methods.linked_keys(state) {
            let reader = match self.read_collection(&other_key, Kind::Module(name)).await {
                Ok(collection) if collection.exists() => ValueReader::new(collection),
                Err(refusal) if refusal.kind() != RefusalKind::WrongType => return Err(refusal),
                _ => continue,
            };
            let other = LinkedValue { key: &other_key, state: reader.state() };
            let mut own = Steps::default();
            let mut of_other = Steps::default();
            methods.describe_link(value, other, &mut own);
            methods.describe_link(other, value, &mut of_other);
            let other_expire_at = reader.expire_at();
            drop(reader);
            links.push(LinkSteps { other_key, other_expire_at, own, of_other });
        }
        Ok(links)
    }

    /// Tells the values under these keys, which must be locked, that `from` has become `to`.
    pub(crate) async fn relink(
        &mut self,
        linked: &[Vec<u8>],
        from: &[u8],
        to: &[u8],
    ) -> Result<()> {
        let Some(KeyType::Module(name)) = self.type_of(to).await? else { return Ok(()) };
        let store = self.store;
        // A copy that gets the RENAME relinks its own values.
        let is_repeated =
            self.overlay.as_deref().is_some_and(|it| it.may_describe(self.keyspace, to));
        for key in linked.iter().filter(|key| *key != to) {
            if self.type_of(key).await? != Some(KeyType::Module(name)) {
                continue;
            }
            let mut value = ValueWriter::new(self.write_collection(key, Kind::Module(name)).await?);
            if let Some(state) = store.types().named(name)?.methods.relink(value.state(), from, to)
            {
                value.set_state(&state);
                if is_repeated {
                    value.describe_nothing();
                }
                value.into_collection()?.commit().await?;
            }
        }
        Ok(())
    }
}
