//! [`Case`]: a store with the module, on a simulated machine.

use std::ops::Range;
use std::sync::Arc;

use ferrokit_module::builtin::RestoreOptions;
use ferrokit_module::store::{ClientId, KeyspaceId, Store, Tally};
use ferrokit_module::{Call, Db, Module, OwnedCommand, Protocol, Reply, Result};
use ferrokit_probabilistic::{Added, Chunk, bloom, cuckoo};
use ferrokit_storage::Host;
use ferrokit_storage::sim::SimMachine;

use crate::meter::Meter;

pub(crate) const KEY: &[u8] = b"key";

pub(crate) struct Case {
    pub(crate) store: Store,
    pub(crate) meter: Arc<Meter>,
    pub(crate) machine: SimMachine,
    host: Host,
    module: Module,
}

/// The first of a run of item numbers that no other seed has.
pub(crate) fn seeded() -> u64 {
    let seed = ferrokit_testing::seed();
    println!("FERROKIT_SEED={seed}");
    (seed % (1 << 30)) << 32
}

pub(crate) fn item(number: u64) -> Vec<u8> {
    format!("item{number}").into_bytes()
}

impl Case {
    pub(crate) fn in_memory() -> Self {
        Self::open("memory:", SimMachine::new(1))
    }

    pub(crate) fn open(url: &str, machine: SimMachine) -> Self {
        let host = machine.host();
        let meter = Arc::new(Meter::new(ferrokit_engines::open(&host, url).unwrap()));
        let mut store = Store::new(Arc::clone(&meter) as _, &host.env);
        let mut module = ferrokit_probabilistic::module();
        for setup in module.setups.drain(..) {
            host.wait(setup(&mut store)).unwrap();
        }
        Self { store, meter, machine, host, module }
    }

    /// Runs commands on the first database, and waits until they are durable.
    pub(crate) fn run<T>(&self, commands: impl AsyncFnOnce(&mut Db<'_>) -> Result<T>) -> Result<T> {
        let mut tally = Tally::default();
        let mut db = self.store.db(KeyspaceId(0), ClientId(0), &mut tally);
        let answer = self.host.wait(commands(&mut db))?;
        self.host.wait(self.store.committed(tally.ticket))?;
        Ok(answer)
    }

    /// The reply to a request in RESP3, with spaces for line ends and without the lengths of strings.
    pub(crate) fn ask(&self, request: &str) -> String {
        let command = OwnedCommand::from_arguments(request.split(' ').map(str::as_bytes));
        let args = command.as_command();
        let (_, handler) = self.module.commands.iter().find(|it| args.is(0, it.0.name)).unwrap();
        let mut reply = Reply::new(Protocol::Resp3, usize::MAX);
        let outcome = self.run(async |db| {
            let mut call = Call::new(args, db.reborrow(), &mut reply);
            handler.as_ref().unwrap().start(&mut call).await
        });
        if let Err(refusal) = outcome {
            return format!("-{refusal}");
        }
        let text = String::from_utf8_lossy(reply.unsent());
        Vec::from_iter(text.lines().filter(|line| !line.starts_with('$'))).join(" ")
    }

    /// Checks lines of the form `request => reply`.
    #[track_caller]
    pub(crate) fn check(&self, dialogue: &str) {
        for line in dialogue.lines().map(str::trim) {
            let (request, reply) = line.split_once(" => ").unwrap();
            assert_eq!(self.ask(request), reply, "{request}");
        }
    }

    pub(crate) fn dump(&self) -> Vec<u8> {
        self.run(async |db| db.dump(KEY).await).unwrap().unwrap()
    }

    pub(crate) fn restore(&self, payload: &[u8]) -> Result<()> {
        let options = RestoreOptions { replaces: true, ..Default::default() };
        self.run(async |db| db.restore(KEY, payload, &options).await.map(drop))
    }

    pub(crate) fn restored(payload: &[u8]) -> Self {
        let case = Self::in_memory();
        case.restore(payload).unwrap();
        case
    }

    /// Adds items to the Bloom filter, and returns how many were new.
    pub(crate) fn bloom_add(&self, options: bloom::Options, numbers: Range<u64>) -> Result<u64> {
        self.run(async |db| {
            let mut filter = bloom::Writer::open(db, KEY, || Ok(options)).await?;
            let mut new = 0;
            for number in numbers {
                new += u64::from(filter.add(&item(number)).await? == Added::New);
            }
            filter.commit().await.map(|()| new)
        })
    }

    /// How many of these items the Bloom filter claims.
    pub(crate) fn bloom_found(&self, numbers: Range<u64>) -> u64 {
        let count = async |db: &mut Db<'_>| {
            let mut filter = bloom::Reader::open(db, KEY).await?;
            let mut found = 0;
            for number in numbers {
                found += u64::from(filter.contains(&item(number)).await?);
            }
            Ok(found)
        };
        self.run(count).unwrap()
    }

    pub(crate) fn bloom_info(&self) -> bloom::Info {
        self.run(async |db| Ok(bloom::Reader::open(db, KEY).await?.info())).unwrap().unwrap()
    }

    pub(crate) fn bloom_chunks(&self) -> Vec<Chunk> {
        self.chunks(async |db, last| bloom::Reader::open(db, KEY).await?.next_chunk(last).await)
    }

    pub(crate) fn cuckoo_chunks(&self) -> Vec<Chunk> {
        self.chunks(async |db, last| cuckoo::Reader::open(db, KEY).await?.next_chunk(last).await)
    }

    /// Adds items to the cuckoo filter, which must have room.
    pub(crate) fn cuckoo_add(&self, options: cuckoo::Options, numbers: Range<u64>) {
        let add = async |db: &mut Db<'_>| {
            let mut filter = cuckoo::Writer::open(db, KEY, || Ok(options)).await?;
            for number in numbers {
                assert_eq!(filter.add(&item(number), || u16::MAX).await?, Added::New);
            }
            filter.commit().await
        };
        self.run(add).unwrap();
    }

    /// How many of these items the cuckoo filter claims.
    pub(crate) fn cuckoo_found(&self, numbers: impl Iterator<Item = u64>) -> u64 {
        let count = async |db: &mut Db<'_>| {
            let mut filter = cuckoo::Reader::open(db, KEY).await?;
            let mut found = 0;
            for number in numbers {
                found += u64::from(filter.contains(&item(number)).await?);
            }
            Ok(found)
        };
        self.run(count).unwrap()
    }

    pub(crate) fn cuckoo_info(&self) -> cuckoo::Info {
        self.run(async |db| Ok(cuckoo::Reader::open(db, KEY).await?.info())).unwrap().unwrap()
    }

    fn chunks(&self, next: impl AsyncFn(&mut Db<'_>, u64) -> Result<Option<Chunk>>) -> Vec<Chunk> {
        let behind = |last| self.run(async |db| next(db, last).await).unwrap();
        std::iter::successors(behind(0), |chunk| behind(chunk.iterator)).collect()
    }
}

/// Fails if a count of chance events is more than 4.5 standard deviations above its promise.
#[track_caller]
pub(crate) fn assert_rate(events: u64, trials: u64, promised: f64) {
    let expected = promised * trials as f64;
    println!("{events} of {trials}, and at most {expected:.1} are promised");
    assert!(events as f64 <= expected + 4.5 * expected.sqrt() + 2.0, "{events} of {trials}");
}
