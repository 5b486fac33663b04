//! [`Kept`]: what a server keeps beside its keys, and which copies have it.
//!
//! Each feature declares its own. Whatever makes a copy tells its caller of the rest.

use std::sync::Arc;

use bitflags::bitflags;
use ferrokit_engine::KeyspaceId;
use ferrokit_redis::records::is_lasting;
use ferrokit_redis::{ClientId, Result, Store, Tally};

use super::Feature;

/// The fields of `INFO state` begin so.
const FIELD_PREFIX: &str = "state_";
const LEFT_OUT_BY: &str = ",left_out_by=";

bitflags! {
    /// Kinds of copies. `INFO state` shows these names in lower case.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct Copies: u8 {
        /// A replica, a checkpoint or the archive.
        const STORE = 1;
        const CLUSTER_BACKUP = 1 << 1;
        /// An RDB file that ferrokit loads.
        const FILE = 1 << 2;
        /// Redis or Valkey, as a replica or from a file.
        const REDIS = 1 << 3;
        /// Another region.
        const REGION = 1 << 4;
        /// What the tool `compare` looks at.
        const COMPARE = 1 << 5;
    }
}

impl Copies {
    /// Those that restore a whole server.
    pub const BACKUPS: Self = Self::STORE.union(Self::CLUSTER_BACKUP);
    /// Those that have a definition which only ferrokit understands.
    pub const OF_DEFINITIONS: Self = Self::BACKUPS.union(Self::FILE).union(Self::COMPARE);
}

/// One kind of state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Kept {
    /// In the plural, with underscores.
    pub name: String,
    pub count: usize,
    pub copied_by: Copies,
}

impl Kept {
    pub fn new(name: &str, count: usize, copied_by: Copies) -> Self {
        Self { name: name.to_owned(), count, copied_by }
    }

    /// All kinds, also those of which the store has nothing.
    pub async fn list(features: &[Arc<dyn Feature>], store: &Store) -> Result<Vec<Self>> {
        let mut tally = Tally::default();
        let mut db = store.db(KeyspaceId::DEFAULT, ClientId::default(), &mut tally);
        let of_modules = db.records().await?.keys().filter(|name| !is_lasting(name)).count();
        let libraries = store.libraries().await?.len();
        let mut all = vec![
            Self::new("function_libraries", libraries, Copies::OF_DEFINITIONS | Copies::REDIS),
            Self::new("definitions_of_modules", of_modules, Copies::OF_DEFINITIONS),
        ];
        for feature in features {
            all.extend(feature.kept(store).await?);
        }
        Ok(all)
    }

    /// The name and the value of its field.
    pub(crate) fn to_field(&self) -> (String, String) {
        let names = self.copied_by.complement().iter_names().map(|(name, _)| name.to_lowercase());
        let value = format!("count={}{LEFT_OUT_BY}{}", self.count, Vec::from_iter(names).join("+"));
        (format!("{FIELD_PREFIX}{}", self.name), value)
    }

    /// Reads the answer to `INFO state`. That of another program has none.
    pub fn all_in(info: &str) -> Vec<Self> {
        info.lines().filter_map(Self::in_line).collect()
    }

    fn in_line(line: &str) -> Option<Self> {
        let (name, value) = line.strip_prefix(FIELD_PREFIX)?.split_once(":count=")?;
        let (count, names) = value.split_once(LEFT_OUT_BY)?;
        let left_out = names.split('+').filter_map(|name| Copies::from_name(&name.to_uppercase()));
        Some(Self::new(name, count.parse().ok()?, Copies::from_iter(left_out).complement()))
    }

    /// What a copy lacks of these, such as `tenants (2), feeds (1)`.
    pub fn left_out(all: &[Self], copy: Copies) -> Option<String> {
        let lacking = all.iter().filter(|it| it.count > 0 && !it.copied_by.contains(copy));
        let named = lacking.map(|it| format!("{} ({})", it.name.replace('_', " "), it.count));
        Some(Vec::from_iter(named).join(", ")).filter(|text| !text.is_empty())
    }
}
