//! Cold reads through the [cold index](super::index): one read for the address, and one for the
//! record.

use ferrokit_engine::Result;

use super::answers::{ChainRecord, ColdAnswers, ColdValue, KeyRequest, PositionsRequest};
use super::{READS_AT_A_TIME, StartedRead};
use crate::address::LogicalAddress;
use crate::disk::damaged::DamagedRecord;
use crate::disk::runs::ReadMode;
use crate::primitive::Ordering;
use crate::store::Store;
use crate::store::tiers::Tiers;

impl Store {
    /// Answers the requests for keys that their chains do not have.
    pub(super) async fn read_indexed_keys(
        &self,
        tiers: &Tiers,
        requests: Vec<KeyRequest>,
        how: ReadMode,
        caches_pieces: bool,
        answers: &mut ColdAnswers,
    ) -> Result<()> {
        for (request, address, started) in self.locate(tiers, requests, how, answers).await? {
            let fetched = tiers.finish_read(address, started, how).await;
            let value = match tiers.parse(address, &fetched) {
                Ok(None) => continue,
                Ok(Some((record, _))) if !request.is_for(record.physical, record.key) => {
                    self.answer_absent(request, answers);
                    continue;
                }
                Ok(Some((record, read))) => {
                    if let Some(bytes) = read {
                        tiers.note_read(address, record.physical, bytes, caches_pieces);
                    }
                    ColdValue::of(&record)
                }
                Err(error) => {
                    // The index names the record's key, so damage costs no other key.
                    Box::pin(tiers.examine(address, &error)).await?;
                    ColdValue::lost(request.physical, &error)
                }
            };
            let link = request.start;
            answers.add_key(request, address, value, link);
        }
        Ok(())
    }

    /// Looks the keys up, answers for the absent ones, and begins to read the records of the others.
    async fn locate(
        &self,
        tiers: &Tiers,
        requests: Vec<KeyRequest>,
        how: ReadMode,
        answers: &mut ColdAnswers,
    ) -> Result<Vec<(KeyRequest, LogicalAddress, StartedRead)>> {
        let begin_lookup = |request: KeyRequest| {
            let generation = self.cold_index.seen_with(request.bounds)?;
            let lookup = generation.file.find(request.name().indexed(), how);
            Some((request, generation, lookup))
        };
        let lookups: Vec<_> = requests.into_iter().filter_map(begin_lookup).collect();
        self.cold_index.searches.0.fetch_add(lookups.len() as u64, Ordering::Relaxed);
        let mut located = Vec::with_capacity(lookups.len());
        for (request, generation, lookup) in lookups {
            match lookup.await.inspect_err(|error| self.note_index_damage(error))? {
                Some(address) if address >= request.bounds.begin => {
                    generation.add_hint(request.hash, address);
                    let started = tiers.begin_read_in(request.physical, address, how);
                    located.push((request, address, started));
                }
                _ => self.answer_absent(request, answers),
            }
        }
        Ok(located)
    }

    /// Reads the records of a keyspace that the cold index has at some positions.
    pub(super) async fn read_positions(
        &self,
        tiers: &Tiers,
        request: PositionsRequest,
        answers: &mut ColdAnswers,
    ) -> Result<()> {
        let PositionsRequest { bounds, physical, .. } = request;
        let Some(generation) = self.cold_index.seen_with(bounds) else { return Ok(()) };
        self.cold_index.searches.0.fetch_add(1, Ordering::Relaxed);
        let keys = generation.file.keys_at(request.positions.clone()).await;
        let mut keys = keys.inspect_err(|error| self.note_index_damage(error))?;
        let only_here = bounds.begin..bounds.hot_begin;
        keys.retain(|key| key.physical() == physical && only_here.contains(&key.address()));
        let mut records = Vec::with_capacity(keys.len());
        for keys in keys.chunks(READS_AT_A_TIME) {
            let begin_read = |address| (address, tiers.begin_read(address, ReadMode::Await));
            let begun: Vec<_> = keys.iter().map(|key| begin_read(key.address())).collect();
            for (address, started) in begun {
                let fetched = tiers.finish_read(address, started, ReadMode::Await).await;
                match tiers.parse(address, &fetched) {
                    Ok(None) => return Ok(()),
                    Ok(Some((record, _))) => records.push(ChainRecord::of(&record)),
                    Err(error) => {
                        let examined = Box::pin(tiers.examine(address, &error)).await?;
                        match examined.filter(DamagedRecord::is_proven) {
                            Some(record) => records.push(ChainRecord::lost(record, &error)),
                            None => answers.add_cut(address, error),
                        }
                    }
                }
            }
        }
        answers.add_positions(request, records);
        Ok(())
    }
}
