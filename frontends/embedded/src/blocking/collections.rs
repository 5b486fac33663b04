//! The handles of [collections](crate::collections), blocking.

use std::collections::HashMap;
use std::ops::RangeBounds;
use std::time::Duration;

use bytes::Bytes;
use ferrokit_engine::block_on;

use super::{Iter, blocking, handles};
use crate::collections::{
    AddConditions, Added, Combination, ConsumerInfo, Elements, End, GroupInfo, GroupStart,
    PendingEntry, SetOperation, StreamEntry, StreamId,
};
use crate::{IntoKeyRange, Result, Ttl, UnixMillis};

/// Defines methods that iterate over the streams of the same name.
macro_rules! iterators {
    ($inner:ty: $($name:ident($($argument:ident: $type:ty)?) -> $item:ty;)*) => {$(
        #[doc = concat!("Iterates over [`", stringify!($inner), "::", stringify!($name), "`].")]
        pub fn $name(&self, $($argument: $type)?) -> Iter<Elements<'a, $item>> {
            Iter(self.0.$name($($argument)?))
        }
    )*};
}

handles!(collections: List, Hash, Set, SortedSet, Stream, Group, Consumer);

impl<'a> List<'a> {
    blocking! { crate::List:
        len() -> usize;
        is_empty() -> bool;
        push_front(element: impl AsRef<[u8]> + Send) -> usize;
        push_back(element: impl AsRef<[u8]> + Send) -> usize;
        push_many(end: End, elements: impl IntoIterator<Item: AsRef<[u8]> + Send> + Send) -> usize;
        pop_front() -> Option<Bytes>;
        pop_back() -> Option<Bytes>;
        pop_many(end: End, count: usize) -> Vec<Bytes>;
        wait_pop_front(timeout: Option<Duration>) -> Option<Bytes>;
        wait_pop_back(timeout: Option<Duration>) -> Option<Bytes>;
        wait_pop_any(
            others: impl IntoIterator<Item: AsRef<[u8]> + Send> + Send,
            end: End,
            timeout: Option<Duration>
        ) -> Option<(Bytes, Bytes)>;
        move_to(destination: impl AsRef<[u8]> + Send, from: End, to: End) -> Option<Bytes>;
        wait_move_to(
            destination: impl AsRef<[u8]> + Send,
            from: End,
            to: End,
            timeout: Option<Duration>
        ) -> Option<Bytes>;
        get(index: i64) -> Option<Bytes>;
        set(index: i64, element: impl AsRef<[u8]> + Send) -> ();
        insert(side: End, pivot: impl AsRef<[u8]> + Send, element: impl AsRef<[u8]> + Send) -> bool;
        position(element: impl AsRef<[u8]> + Send) -> Option<usize>;
        remove(element: impl AsRef<[u8]> + Send, from: End, count: usize) -> usize;
        trim(first: i64, last: i64) -> ();
    }

    iterators! { crate::List:
        range(indexes: impl RangeBounds<usize>) -> Bytes;
        rev_range(indexes: impl RangeBounds<usize>) -> Bytes;
    }
}

impl<'a> Hash<'a> {
    blocking! { crate::Hash:
        len() -> usize;
        is_empty() -> bool;
        get(field: impl AsRef<[u8]> + Send) -> Option<Bytes>;
        get_many(fields: impl IntoIterator<Item: AsRef<[u8]> + Send> + Send) -> Vec<Option<Bytes>>;
        get_all() -> HashMap<Bytes, Bytes>;
        contains(field: impl AsRef<[u8]> + Send) -> bool;
        set(field: impl AsRef<[u8]> + Send, value: impl AsRef<[u8]> + Send) -> bool;
        set_many(
            fields: impl IntoIterator<Item = (impl AsRef<[u8]> + Send, impl AsRef<[u8]> + Send)> + Send
        ) -> usize;
        set_nx(field: impl AsRef<[u8]> + Send, value: impl AsRef<[u8]> + Send) -> bool;
        set_ex(field: impl AsRef<[u8]> + Send, value: impl AsRef<[u8]> + Send, ttl: Duration) -> ();
        set_many_ex(
            fields: impl IntoIterator<Item = (impl AsRef<[u8]> + Send, impl AsRef<[u8]> + Send)> + Send,
            ttl: Duration
        ) -> ();
        get_ex(field: impl AsRef<[u8]> + Send, ttl: Duration) -> Option<Bytes>;
        expire(field: impl AsRef<[u8]> + Send, ttl: Duration) -> bool;
        expire_at(field: impl AsRef<[u8]> + Send, at: UnixMillis) -> bool;
        ttl(field: impl AsRef<[u8]> + Send) -> Ttl;
        persist(field: impl AsRef<[u8]> + Send) -> bool;
        remove(field: impl AsRef<[u8]> + Send) -> bool;
        remove_many(fields: impl IntoIterator<Item: AsRef<[u8]> + Send> + Send) -> usize;
        incr_by(field: impl AsRef<[u8]> + Send, delta: i64) -> i64;
        incr_by_float(field: impl AsRef<[u8]> + Send, delta: f64) -> f64;
        sample(count: usize) -> Vec<(Bytes, Bytes)>;
    }

    iterators! { crate::Hash:
        scan() -> (Bytes, Bytes);
    }
}

impl<'a> Set<'a> {
    blocking! { crate::Set:
        len() -> usize;
        is_empty() -> bool;
        add(member: impl AsRef<[u8]> + Send) -> bool;
        add_many(members: impl IntoIterator<Item: AsRef<[u8]> + Send> + Send) -> usize;
        remove(member: impl AsRef<[u8]> + Send) -> bool;
        remove_many(members: impl IntoIterator<Item: AsRef<[u8]> + Send> + Send) -> usize;
        contains(member: impl AsRef<[u8]> + Send) -> bool;
        contains_many(members: impl IntoIterator<Item: AsRef<[u8]> + Send> + Send) -> Vec<bool>;
        members() -> Vec<Bytes>;
        pop() -> Option<Bytes>;
        pop_many(count: usize) -> Vec<Bytes>;
        sample(count: usize) -> Vec<Bytes>;
        move_to(destination: impl AsRef<[u8]> + Send, member: impl AsRef<[u8]> + Send) -> bool;
        combine(
            operation: SetOperation,
            others: impl IntoIterator<Item: AsRef<[u8]> + Send> + Send
        ) -> Vec<Bytes>;
        combine_into(
            operation: SetOperation,
            others: impl IntoIterator<Item: AsRef<[u8]> + Send> + Send,
            destination: impl AsRef<[u8]> + Send
        ) -> usize;
    }

    iterators! { crate::Set:
        scan() -> Bytes;
    }
}

impl<'a> SortedSet<'a> {
    blocking! { crate::SortedSet:
        len() -> usize;
        is_empty() -> bool;
        add(member: impl AsRef<[u8]> + Send, score: f64) -> bool;
        add_many(members: impl IntoIterator<Item = (impl AsRef<[u8]> + Send, f64)> + Send) -> usize;
        add_with(
            members: impl IntoIterator<Item = (impl AsRef<[u8]> + Send, f64)> + Send,
            conditions: AddConditions
        ) -> Added;
        incr_by(member: impl AsRef<[u8]> + Send, delta: f64) -> f64;
        remove(member: impl AsRef<[u8]> + Send) -> bool;
        remove_many(members: impl IntoIterator<Item: AsRef<[u8]> + Send> + Send) -> usize;
        score(member: impl AsRef<[u8]> + Send) -> Option<f64>;
        scores(members: impl IntoIterator<Item: AsRef<[u8]> + Send> + Send) -> Vec<Option<f64>>;
        rank(member: impl AsRef<[u8]> + Send) -> Option<usize>;
        rev_rank(member: impl AsRef<[u8]> + Send) -> Option<usize>;
        pop_min() -> Option<(Bytes, f64)>;
        pop_max() -> Option<(Bytes, f64)>;
        pop_many(end: End, count: usize) -> Vec<(Bytes, f64)>;
        wait_pop_min(timeout: Option<Duration>) -> Option<(Bytes, f64)>;
        wait_pop_max(timeout: Option<Duration>) -> Option<(Bytes, f64)>;
        combine(
            combination: impl Into<Combination> + Send,
            others: impl IntoIterator<Item: AsRef<[u8]> + Send> + Send
        ) -> Vec<(Bytes, f64)>;
        combine_into(
            combination: impl Into<Combination> + Send,
            others: impl IntoIterator<Item: AsRef<[u8]> + Send> + Send,
            destination: impl AsRef<[u8]> + Send
        ) -> usize;
        count(scores: impl RangeBounds<f64> + Send) -> usize;
        remove_by_rank(first: i64, last: i64) -> usize;
        remove_by_score(scores: impl RangeBounds<f64> + Send) -> usize;
    }

    iterators! { crate::SortedSet:
        range(ranks: impl RangeBounds<usize>) -> (Bytes, f64);
        rev_range(ranks: impl RangeBounds<usize>) -> (Bytes, f64);
        range_by_score(scores: impl RangeBounds<f64>) -> (Bytes, f64);
        rev_range_by_score(scores: impl RangeBounds<f64>) -> (Bytes, f64);
        range_by_member(members: impl IntoKeyRange) -> (Bytes, f64);
    }
}

impl<'a> Stream<'a> {
    blocking! { crate::Stream:
        len() -> usize;
        is_empty() -> bool;
        add(
            fields: impl IntoIterator<Item = (impl AsRef<[u8]> + Send, impl AsRef<[u8]> + Send)> + Send
        ) -> StreamId;
        add_with_id(
            id: StreamId,
            fields: impl IntoIterator<Item = (impl AsRef<[u8]> + Send, impl AsRef<[u8]> + Send)> + Send
        ) -> ();
        add_capped(
            fields: impl IntoIterator<Item = (impl AsRef<[u8]> + Send, impl AsRef<[u8]> + Send)> + Send,
            len_max: usize
        ) -> StreamId;
        get(id: StreamId) -> Option<StreamEntry>;
        last_id() -> StreamId;
        read(after: StreamId, count: usize) -> Vec<StreamEntry>;
        wait_read(after: StreamId, count: usize, timeout: Option<Duration>) -> Vec<StreamEntry>;
        remove(ids: impl IntoIterator<Item = StreamId> + Send) -> usize;
        trim(len_max: usize) -> usize;
        trim_before(id: StreamId) -> usize;
        groups() -> Vec<GroupInfo>;
    }

    iterators! { crate::Stream:
        range(ids: impl RangeBounds<StreamId>) -> StreamEntry;
        rev_range(ids: impl RangeBounds<StreamId>) -> StreamEntry;
    }

    /// See [`crate::Stream::group`].
    pub fn group(&self, name: impl AsRef<[u8]>) -> Group<'a> {
        self.0.group(name).blocking()
    }
}

impl<'a> Group<'a> {
    blocking! { crate::Group:
        create(start: GroupStart) -> bool;
        destroy() -> bool;
        seek(start: GroupStart) -> ();
        ack(ids: impl IntoIterator<Item = StreamId> + Send) -> usize;
        consumers() -> Vec<ConsumerInfo>;
    }

    iterators! { crate::Group:
        pending() -> PendingEntry;
    }

    /// See [`crate::Group::consumer`].
    pub fn consumer(&self, name: impl AsRef<[u8]>) -> Consumer<'a> {
        self.0.consumer(name).blocking()
    }
}

impl Consumer<'_> {
    blocking! { crate::Consumer:
        read(count: usize) -> Vec<StreamEntry>;
        wait_read(count: usize, timeout: Option<Duration>) -> Vec<StreamEntry>;
        read_pending(after: StreamId, count: usize) -> Vec<StreamEntry>;
        claim(
            ids: impl IntoIterator<Item = StreamId> + Send,
            idle_min: Duration
        ) -> Vec<StreamEntry>;
        claim_idle(count: usize, idle_min: Duration) -> Vec<StreamEntry>;
        destroy() -> usize;
    }
}
