//! [`ShardFields`]: what an RDB file of ferrokit has beside its keys and libraries.
//!
//! These are auxiliary fields, which Redis and Valkey ignore. Their values are hexadecimal digits.

use std::fmt::Write;

use ferrokit_engine::{Error, ErrorKind, KeyspaceId, Result};
use ferrokit_redis::rdb::Loaded;
use ferrokit_redis::records::{self, Records};
use ferrokit_redis::{ClientId, Refusal, Store, Tally};

use crate::system::BoxFuture;

const OPERATION: &str = "backup";
const HOLDINGS: &str = "ferrokit-holdings";
const RECORDS: &str = "ferrokit-records";
const FEEDS: &str = "ferrokit-feeds";
const FEEDS_OF_SHARD: &str = "ferrokit-shard-feeds";
const REGION: &str = "ferrokit-region";
const TENANTS: &str = "ferrokit-tenants";
const TENANT: &str = "ferrokit-tenant";
const DEFINITION: &str = "ferrokit-definition";

pub struct ShardFields {
    /// The slots of which the file has all keys, encoded. A file of another origin does not tell.
    pub holdings: Option<Vec<u8>>,
    /// The definitions of indexes and pipelines.
    pub records: Records,
    /// See [`Store::export_feeds`].
    pub feeds: Vec<u8>,
    /// See [`Store::export_feeds_of_shard`].
    pub feeds_of_shard: Vec<u8>,
    /// See [`Store::export_region`].
    pub region: Option<Vec<u8>>,
}

impl ShardFields {
    /// The fields for a file of a store.
    pub fn of_store(store: &Store, holdings: Option<Vec<u8>>) -> BoxFuture<'_, Result<Self>> {
        Box::pin(async move {
            let mut tally = Tally::default();
            let mut db = store.db(KeyspaceId::DEFAULT, ClientId::default(), &mut tally);
            let error_of = |refusal: Refusal| refusal.into_error(OPERATION);
            Ok(Self {
                holdings,
                records: db.records().await.map_err(error_of)?,
                feeds: store.export_feeds().await.map_err(error_of)?,
                feeds_of_shard: store.export_feeds_of_shard().await.map_err(error_of)?,
                region: store.export_region().await.map_err(error_of)?,
            })
        })
    }

    pub fn to_aux_fields(&self) -> Vec<(String, String)> {
        let mut fields = vec![(RECORDS.to_owned(), to_digits(&records::encode(&self.records)))];
        fields.extend(self.holdings.iter().map(|it| (HOLDINGS.to_owned(), to_digits(it))));
        for (name, feeds) in [(FEEDS, &self.feeds), (FEEDS_OF_SHARD, &self.feeds_of_shard)] {
            if !feeds.is_empty() {
                fields.push((name.to_owned(), to_digits(feeds)));
            }
        }
        fields.extend(self.region.iter().map(|it| (REGION.to_owned(), to_digits(it))));
        fields
    }

    pub fn of_file(loaded: &Loaded) -> Result<Self> {
        let holdings = loaded.aux(HOLDINGS).map(from_digits);
        let records = records::decode(&from_digits(loaded.aux(RECORDS).unwrap_or_default())?);
        let records = records.map_err(|refusal| refusal.into_error(OPERATION))?;
        let feeds = from_digits(loaded.aux(FEEDS).unwrap_or_default())?;
        let feeds_of_shard = from_digits(loaded.aux(FEEDS_OF_SHARD).unwrap_or_default())?;
        let region = loaded.aux(REGION).map(from_digits).transpose()?;
        Ok(Self { holdings: holdings.transpose()?, records, feeds, feeds_of_shard, region })
    }
}

/// What the file of a named tenant has in addition. In a backup such files follow that of the default
/// tenant, which has their number.
pub struct TenantFields {
    pub name: Vec<u8>,
    /// The value of its record in the catalog.
    pub definition: Vec<u8>,
}

impl TenantFields {
    /// The field which says that the files of so many tenants follow.
    pub fn announce(count: usize) -> Option<(String, String)> {
        (count > 0).then(|| (TENANTS.to_owned(), format!("{count:x}")))
    }

    pub fn announced_by(loaded: &Loaded) -> Result<u32> {
        u32::from_str_radix(loaded.aux(TENANTS).unwrap_or("0"), 16).map_err(|_| malformed())
    }

    pub fn to_aux_fields(&self) -> [(String, String); 2] {
        let fields = [(TENANT, &self.name), (DEFINITION, &self.definition)];
        fields.map(|(name, value)| (name.to_owned(), to_digits(value)))
    }

    pub fn of_file(loaded: &Loaded) -> Result<Self> {
        let field = |name| from_digits(loaded.aux(name).ok_or_else(malformed)?);
        Ok(Self { name: field(TENANT)?, definition: field(DEFINITION)? })
    }
}

fn to_digits(bytes: &[u8]) -> String {
    let mut digits = String::with_capacity(2 * bytes.len());
    bytes.iter().for_each(|byte| _ = write!(digits, "{byte:02x}"));
    digits
}

fn from_digits(digits: &str) -> Result<Vec<u8>> {
    let byte_at = |index: usize| u8::from_str_radix(digits.get(index..index + 2)?, 16).ok();
    let bytes: Option<Vec<u8>> = (0..digits.len()).step_by(2).map(byte_at).collect();
    bytes.ok_or_else(malformed)
}

fn malformed() -> Error {
    Error::new(ErrorKind::Corruption, OPERATION, "an auxiliary field of the file is malformed")
}
