//! Before a request runs, the engine is told its keys and those of the requests after it. So their
//! cache misses overlap.

use ferrokit_protocol::{Arguments, ParseLimits};
use ferrokit_redis::CombinedWrite;
use smallvec::SmallVec;

use super::Batch;
use crate::commands::{self, Lookup, Services};
use crate::workers::workspace::Workspace;

/// The first argument of a request of up to this length is taken for its key, without a lookup.
const GUESSED_ARGUMENTS_MAX: usize = 3;
/// The most keys of one request that are prefetched.
const REQUEST_KEYS_MAX: usize = 8;
/// A longer key would take more time to hash than its prefetch saves.
const KEY_BYTES_MAX: usize = 1 << 10;

impl Batch<'_> {
    /// Prefetches for the request of `len` bytes at the offset, and for the requests after it.
    pub(super) fn prefetch(&mut self, len: usize, limits: &ParseLimits) {
        let keyspace = self.session.keyspace;
        let services = &self.desk.services;
        let engine = services.store().engine();
        let Workspace { input, lookahead, arguments, scratch, .. } = &mut *self.workspace;
        let unread = input.unread().get(self.offset..).unwrap_or_default();
        let is_alone = len >= unread.len() && arguments.place(GUESSED_ARGUMENTS_MAX).is_none();
        if is_alone || !self.session.is_authenticated || !engine.prefetch(keyspace, &[]) {
            return;
        }
        let mut keys = Keys { services, found: scratch.take_keys(), of_one_key: &[] };
        keys.add(arguments, unread);
        let rest = unread.get(len..).unwrap_or_default();
        let ahead = lookahead.fill_with(limits, rest, |request, bytes| keys.add(request, bytes));
        self.prefetched = self.offset + len + ahead;
        let mut keys = keys.found;
        keys.retain(|key| key.len() <= KEY_BYTES_MAX);
        keys.dedup();
        if keys.len() > 1 {
            engine.prefetch(keyspace, &keys);
            services.store().prefetch(keyspace, &keys);
        }
        scratch.give_back_keys(keys);
    }

    /// Prefetches pages for a module's request of `len` bytes at the offset, and for the requests of
    /// the same command that were parsed ahead.
    #[inline(never)]
    pub(super) fn prefetch_entries(&self, len: usize) {
        let request = self.request_at(self.offset);
        let Some(item) = request.get(2) else { return };
        let Workspace { input, lookahead, .. } = &*self.workspace;
        let ahead = lookahead.requests(input.unread().get(self.offset + len..).unwrap_or_default());
        let alike = ahead.filter(|(argument, _)| argument(0) == request.get(0));
        let mut commands = SmallVec::<[_; 16]>::from_slice(&[[request.at(1), item]]);
        commands.extend(alike.filter_map(|(argument, _)| Some([argument(1)?, argument(2)?])));
        if commands.len() > 1 {
            self.desk.services.store().prefetch_entries(self.session.keyspace, &commands);
        }
    }

    /// Reads the pages of the current request, while other connections read theirs.
    pub(super) async fn read_ahead(&self, lookup: Lookup<'_>) {
        let request = self.request_at(self.offset);
        let target = lookup.ok().and_then(|entry| commands::target_of(entry, request));
        let Some(target) = target else { return };
        self.desk.stats().read_aheads.add(1);
        let store = self.desk.services.store();
        // The command itself meets any error again.
        let _ = store.read_ahead(self.session.keyspace, request.at(1), target).await;
    }

    /// Prefetches pages for the requests ahead that have the key of the last one, at `offset`.
    pub(super) fn prefetch_pages(&mut self, write: &CombinedWrite, offset: usize) {
        self.prefetched_pages = self.prefetched;
        let key = self.request_at(offset).get(1);
        let Workspace { input, lookahead, .. } = &*self.workspace;
        let ahead = lookahead.requests(input.unread().get(self.offset..).unwrap_or_default());
        let of_key = ahead.filter(|(argument, _)| argument(1) == key);
        let commands =
            of_key.filter_map(|(argument, len)| Some([argument(2)?, argument(len - 1)?]));
        write.prefetch(self.desk.services.store(), commands);
    }
}

/// Collects the keys of requests.
struct Keys<'s, 'i> {
    services: &'s Services,
    found: Vec<&'i [u8]>,
    /// The name of the last command that was looked up and had only its first argument as a key.
    of_one_key: &'i [u8],
}

impl<'i> Keys<'_, 'i> {
    #[inline]
    fn add(&mut self, request: &Arguments, input: &'i [u8]) {
        let argument = |index| request.place(index).and_then(|(at, len)| input.get(at..at + len));
        let name = argument(0).unwrap_or_default();
        if request.place(GUESSED_ARGUMENTS_MAX).is_none() || name == self.of_one_key {
            return self.found.extend(argument(1));
        }
        let args = request.command(input);
        let Ok(entry) = self.services.registry.find(args) else { return };
        let positions = entry.keys.iter().flat_map(|keys| keys.positions(args));
        let mut are_first = true;
        for position in positions.take(REQUEST_KEYS_MAX) {
            are_first &= position == 1;
            self.found.extend(argument(position));
        }
        if are_first {
            self.of_one_key = name;
        }
    }
}
