//! The workloads. Each returns keys per second.

use std::hint::black_box;
use std::thread;
use std::time::{Duration, Instant};

use ferrokit_engine::WriteBatch;

use crate::Result;
use crate::subjects::Subject;

pub(crate) const KEY_BYTES: usize = 16;
const BATCH_KEYS: usize = 32;

/// Whether keys are passed one by one, or in batches.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Calls {
    Single,
    Batched,
}

#[derive(Clone, Copy)]
pub(crate) struct Load {
    pub(crate) keys: u64,
    pub(crate) value_bytes: usize,
    pub(crate) threads: u64,
    /// A run ends after this time, even if it has not used all keys.
    pub(crate) time_max: Duration,
}

/// SplitMix64's finalizer: a permutation that looks random.
fn mix(number: u64) -> u64 {
    let number = (number ^ number >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let number = (number ^ number >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ number >> 31
}

pub(crate) fn key(number: u64) -> [u8; KEY_BYTES] {
    (u128::from(mix(number)) << 64 | u128::from(number)).to_be_bytes()
}

impl Load {
    pub(crate) fn insert(&self, subject: &impl Subject, calls: Calls) -> Result<f64> {
        let value = vec![7; self.value_bytes];
        self.run(key, WriteBatch::new, |keys, batch| match calls {
            Calls::Single => keys.iter().try_for_each(|key| subject.insert(key, &value)),
            Calls::Batched => subject.insert_many(keys, &value, batch),
        })
    }

    /// Searches uniformly among the inserted keys, or among as many others. Copies each value.
    pub(crate) fn search(
        &self,
        subject: &impl Subject,
        calls: Calls,
        are_present: bool,
    ) -> Result<f64> {
        let first = if are_present { 0 } else { self.keys };
        let uniform = |step| ((u128::from(mix(step)) * u128::from(self.keys)) >> 64) as u64;
        let new_copy = || vec![0; self.value_bytes];
        self.run(
            |step| key(first + uniform(step)),
            new_copy,
            |keys, copy| {
                let mut found = 0;
                let mut visit = |value: &[u8]| {
                    black_box(&mut *copy).copy_from_slice(value);
                    found += 1;
                };
                match calls {
                    Calls::Single => keys.iter().try_for_each(|it| subject.search(it, &mut visit)),
                    Calls::Batched => subject.search_many(keys, &mut visit),
                }?;
                let expected = if are_present { keys.len() } else { 0 };
                if found == expected { Ok(()) } else { Err("a search was wrong".into()) }
            },
        )
    }

    /// Hands the keys of all steps to `work`, in groups. Each thread has a buffer.
    fn run<Buffer>(
        &self,
        key_of: impl Fn(u64) -> [u8; KEY_BYTES] + Sync,
        new_buffer: impl Fn() -> Buffer + Sync,
        work: impl Fn(&[&[u8]], &mut Buffer) -> Result<()> + Sync,
    ) -> Result<f64> {
        let start = Instant::now();
        let run_thread = |thread: u64| -> Result<u64> {
            let groups = (thread..self.keys.div_ceil(BATCH_KEYS as u64)).step_by(self.threads as _);
            let mut buffer = new_buffer();
            let mut done = 0;
            for group in groups.take_while(|_| start.elapsed() < self.time_max) {
                let first = group * BATCH_KEYS as u64;
                let keys: [_; BATCH_KEYS] = std::array::from_fn(|it| key_of(first + it as u64));
                work(&keys.each_ref().map(|key| &key[..]), &mut buffer)?;
                done += BATCH_KEYS as u64;
            }
            Ok(done)
        };
        let done: Result<u64> = thread::scope(|scope| {
            let threads: Vec<_> =
                (0..self.threads).map(|thread| scope.spawn(move || run_thread(thread))).collect();
            threads.into_iter().map(|it| it.join().map_err(|_| "a thread has panicked")?).sum()
        });
        Ok(done? as f64 / start.elapsed().as_secs_f64())
    }
}
