//! RocksDB's optimistic transactions, with the settings of the plain adapter.
//!
//! They take no snapshot, which is the cheaper way: the commit validates each key from its read on.

use ::rocksdb::{
    BlockBasedOptions, Cache, DBCompressionType, ErrorKind, OptimisticTransactionDB,
    OptimisticTransactionOptions, Options, Transaction, WriteOptions,
};
use ferrokit_bench::subject::SubjectSettings;
use ferrokit_bench::transactions::{Access, Attempt, Body, TransactionAdapter, Transactional};
use ferrokit_engine::Result;

use super::failed;

pub(super) const ADAPTER: TransactionAdapter = TransactionAdapter {
    name: "rocksdb",
    description: "OptimisticTransactionDB, get_for_update, synced and recycled logs, half the \
                  memory as HyperClock cache, bloom 10 bits, LZ4, 2 background jobs",
    open,
};

struct RocksDb {
    database: OptimisticTransactionDB,
    synced: WriteOptions,
}

fn open(settings: &SubjectSettings) -> Result<Box<dyn Transactional>> {
    let mut blocks = BlockBasedOptions::default();
    blocks.set_block_cache(&Cache::new_hyper_clock_cache(settings.cache_bytes() as usize, 0));
    blocks.set_bloom_filter(10.0, false);
    blocks.set_cache_index_and_filter_blocks(true);
    blocks.set_pin_l0_filter_and_index_blocks_in_cache(true);
    let mut options = Options::default();
    options.create_if_missing(true);
    options.set_block_based_table_factory(&blocks);
    options.set_compression_type(DBCompressionType::Lz4);
    options.set_write_buffer_size(settings.write_buffer_bytes() as usize);
    options.set_max_write_buffer_number(SubjectSettings::WRITE_BUFFERS as i32);
    options.set_memtable_prefix_bloom_ratio(0.02);
    options.set_memtable_whole_key_filtering(true);
    options.set_max_background_jobs(2);
    options.set_bytes_per_sync(1 << 20);
    options.set_recycle_log_file_num(4);
    let database: OptimisticTransactionDB =
        OptimisticTransactionDB::open(&options, &settings.directory).map_err(failed)?;
    let mut synced = WriteOptions::default();
    synced.set_sync(true);
    Ok(Box::new(RocksDb { database, synced }))
}

impl Transactional for RocksDb {
    fn attempt(&self, body: &mut Body<'_>) -> Result<Attempt> {
        let options = OptimisticTransactionOptions::default();
        let mut open = Open(self.database.transaction_opt(&self.synced, &options));
        body(&mut open)?;
        match open.0.commit() {
            Ok(()) => Ok(Attempt::Committed),
            Err(error) if matches!(error.kind(), ErrorKind::Busy | ErrorKind::TryAgain) => {
                Ok(Attempt::Conflicted)
            }
            Err(error) => Err(failed(error)),
        }
    }
}

struct Open<'a>(Transaction<'a, OptimisticTransactionDB>);

impl Access for Open<'_> {
    fn read(&mut self, key: &[u8], out: &mut Vec<u8>) -> Result<()> {
        if let Some(value) = self.0.get_pinned_for_update(key, true).map_err(failed)? {
            out.extend_from_slice(&value);
        }
        Ok(())
    }

    fn write(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        self.0.put(key, value).map_err(failed)
    }
}
