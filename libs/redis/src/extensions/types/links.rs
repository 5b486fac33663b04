//! Values that name each other by their keys, and what RENAME does to them.

use ferrokit_protocol::refusal::Result;

use super::reader::ValueReader;
use super::writer::ValueWriter;
use crate::db::Db;
use crate::layout::kind::Kind;
use crate::layout::type_name::KeyType;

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

    /// Tells the values under these keys, which must be locked, that `from` has become `to`.
    pub(crate) async fn relink(
        &mut self,
        linked: &[Vec<u8>],
        from: &[u8],
        to: &[u8],
    ) -> Result<()> {
        let Some(KeyType::Module(name)) = self.type_of(to).await? else { return Ok(()) };
        let store = self.store;
        for key in linked.iter().filter(|key| *key != to) {
            if self.type_of(key).await? != Some(KeyType::Module(name)) {
                continue;
            }
            let mut value = ValueWriter::new(self.write_collection(key, Kind::Module(name)).await?);
            if let Some(state) = store.types().named(name)?.methods.relink(value.state(), from, to)
            {
                value.set_state(&state);
                value.into_collection()?.commit().await?;
            }
        }
        Ok(())
    }
}
