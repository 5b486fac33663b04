//! [`Watch`]: a stream of the changes of one key.
//!
//! A watch has no queue, only a flag that says whether the key has changed since it was last read.
//! So a slow reader costs no memory. It may miss intermediate values, but never the last one.
//!
//! # Lock order
//! The lock of a database's watches, then either the count or the lock of one watch. No lock is
//! taken under these.

use std::collections::HashMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::Bytes;
use ferrokit_engine::{Entry, KeyspaceId, UnixMillis};
use ferrokit_primitives::lock;
use ferrokit_redis::{
    ClientId, Event, Interest, KeySet, Observer, Refusal, Store, Transaction, Type, Value,
};

use crate::call::run;
use crate::error::{Error, ErrorKind, Result};
use crate::handle::{Ferrokit, OpenStore};
use crate::operations::owned;

/// The most watches of one store.
const WATCHES_MAX: usize = 1 << 16;

/// How long a watch sleeps before it reads the clock again, which may have been set.
const CLOCK_LOOKS: Duration = Duration::from_secs(1);

/// The notifications for one watch.
#[derive(Default)]
struct Flag(Mutex<FlagState>);

#[derive(Default)]
struct FlagState {
    is_changed: bool,
    is_closed: bool,
    waker: Option<Waker>,
}

#[derive(Clone, Copy)]
enum Told {
    Changed,
    Closed,
}

impl Flag {
    fn tell(&self, told: Told) {
        let mut state = lock(&self.0);
        match told {
            Told::Changed => state.is_changed = true,
            Told::Closed => state.is_closed = true,
        }
        let waker = state.waker.take();
        drop(state);
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Ready when the key has changed since the last call, or the store is closed.
    fn poll(&self, cx: &Context<'_>) -> Poll<Told> {
        let mut state = lock(&self.0);
        if state.is_closed {
            return Poll::Ready(Told::Closed);
        }
        if std::mem::take(&mut state.is_changed) {
            return Poll::Ready(Told::Changed);
        }
        state.waker = Some(cx.waker().clone());
        Poll::Pending
    }
}

type OfDatabase = HashMap<Box<[u8]>, Vec<Arc<Flag>>>;

/// The watches of a store, by database. Writers of keys hold the locks shared.
pub(crate) struct Watches {
    databases: Box<[RwLock<OfDatabase>]>,
    /// The number of watches. While it is zero, the store sends no notifications.
    count: Mutex<usize>,
}

impl Watches {
    pub(crate) fn new(databases: u32) -> Self {
        let databases = (0..databases).map(|_| RwLock::default()).collect();
        Self { databases, count: Mutex::default() }
    }

    fn read(&self, keyspace: KeyspaceId) -> Option<RwLockReadGuard<'_, OfDatabase>> {
        let database = self.databases.get(keyspace.0 as usize)?;
        Some(database.read().unwrap_or_else(PoisonError::into_inner))
    }

    fn change(&self, keyspace: KeyspaceId) -> Option<RwLockWriteGuard<'_, OfDatabase>> {
        let database = self.databases.get(keyspace.0 as usize)?;
        Some(database.write().unwrap_or_else(PoisonError::into_inner))
    }

    fn add(&self, store: &Store, keyspace: KeyspaceId, key: &[u8], flag: &Arc<Flag>) -> Result<()> {
        let Some(mut database) = self.change(keyspace) else {
            return Err(Refusal::NO_SUCH_DATABASE.into());
        };
        let mut count = lock(&self.count);
        if *count >= WATCHES_MAX {
            let message = format!("{WATCHES_MAX} keys are watched; end other watches first");
            return Err(Error::new(ErrorKind::TooManyWatches, message));
        }
        *count += 1;
        database.entry(key.into()).or_default().push(Arc::clone(flag));
        store.set_interest(Interest::MODIFICATIONS);
        Ok(())
    }

    fn remove(&self, store: &Store, keyspace: KeyspaceId, key: &[u8], flag: &Arc<Flag>) {
        let Some(mut database) = self.change(keyspace) else { return };
        if let Some(flags) = database.get_mut(key) {
            let before = flags.len();
            flags.retain(|it| !Arc::ptr_eq(it, flag));
            let mut count = lock(&self.count);
            *count -= before - flags.len();
            if *count == 0 {
                store.set_interest(Interest::NONE);
            }
            drop(count);
            if flags.is_empty() {
                database.remove(key);
            }
        }
    }

    /// Ends all watches.
    pub(crate) fn close(&self) {
        for number in 0..self.databases.len() {
            if let Some(database) = self.read(KeyspaceId(number as u32)) {
                tell_all(&database, Told::Closed);
            }
        }
    }
}

impl Observer for Watches {
    fn event(&self, _: Event, _: KeyspaceId, _: &[u8]) {}

    fn modified(&self, keyspace: KeyspaceId, key: &[u8], _: ClientId) {
        let Some(database) = self.read(keyspace) else { return };
        for flag in database.get(key).into_iter().flatten() {
            flag.tell(Told::Changed);
        }
    }

    fn flushed(&self, keyspace: Option<KeyspaceId>, _: ClientId) {
        let numbers = 0..self.databases.len() as u32;
        for number in numbers.map(KeyspaceId).filter(|it| keyspace.is_none_or(|of| of == *it)) {
            if let Some(database) = self.read(number) {
                tell_all(&database, Told::Changed);
            }
        }
    }
}

fn tell_all(database: &OfDatabase, told: Told) {
    database.values().flatten().for_each(|flag| flag.tell(told));
}

/// The state of a key at one moment.
struct KeyState {
    value: Result<Option<Bytes>>,
    kind: Option<Type>,
    expire_at: Option<UnixMillis>,
}

/// Reads the key. An error ends the watch.
async fn look(kv: &Ferrokit, key: &[u8]) -> Result<KeyState> {
    let mut state = KeyState { value: Ok(None), kind: None, expire_at: None };
    let mut visit = |entry: Entry<'_>| {
        let string = Value::decode(entry.value).as_string();
        state.value = string.map(|bytes| Some(owned(bytes))).ok_or(Refusal::WRONG_TYPE.into());
        state.kind = Value::decode(entry.value).kind();
        state.expire_at = entry.expire_at;
    };
    run!(kv, &[key], db => db.peek(key, &mut visit))?;
    Ok(state)
}

/// Waits for the next change of a key. `None` when the store is closed.
async fn next_change(
    kv: Ferrokit,
    key: Bytes,
    flag: Arc<Flag>,
    mut expire_at: Option<UnixMillis>,
) -> Result<Option<KeyState>> {
    loop {
        let told = told_or_expired(&kv, &flag, expire_at).await;
        if matches!(told, Some(Told::Closed)) {
            return Ok(None);
        }
        let state = look(&kv, &key).await?;
        let has_expired = matches!(state.value, Ok(None));
        if told.is_some() || has_expired {
            return Ok(Some(state));
        }
        expire_at = state.expire_at;
    }
}

/// Waits for a notification, or until the time has come (`None`).
async fn told_or_expired(
    kv: &Ferrokit,
    flag: &Flag,
    expire_at: Option<UnixMillis>,
) -> Option<Told> {
    let sleep = || {
        let left = Duration::from_millis(expire_at?.0.saturating_sub(kv.now().0));
        Some(kv.shared.store.env().timer.sleep(left.min(CLOCK_LOOKS)))
    };
    let mut sleeping = sleep();
    poll_fn(|cx| {
        loop {
            if let Poll::Ready(told) = flag.poll(cx) {
                return Poll::Ready(Some(told));
            }
            let Some(timer) = &mut sleeping else { return Poll::Pending };
            ready!(timer.as_mut().poll(cx));
            if Entry::is_expired_at(expire_at, kv.now()) {
                return Poll::Ready(None);
            }
            sleeping = sleep();
        }
    })
    .await
}

type Waiting = Pin<Box<dyn Future<Output = Result<Option<KeyState>>> + Send>>;

/// A [`Stream`](futures_core::Stream) of the values that a key gets. `None` means that the key was
/// removed, by a command, an expiry or the deletion of all keys.
///
/// Each item is the key's value after a change, and is durable. If changes follow each other faster
/// than they are read, only the last one is certain to be returned. The stream ends when the store
/// is closed, and after an error of the engine. If the key gets a value of another type, the item
/// is the error `WrongType`, and the watch goes on. Use [`changed`](Self::changed) for collections.
pub struct Watch {
    kv: Ferrokit,
    key: Bytes,
    flag: Arc<Flag>,
    expire_at: Option<UnixMillis>,
    waiting: Option<Waiting>,
    is_over: bool,
}

impl std::fmt::Debug for Watch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Watch").field("key", &self.key).finish_non_exhaustive()
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let OpenStore { store, watches, .. } = &*self.kv.shared;
        watches.remove(store, self.kv.keyspace, &self.key, &self.flag);
    }
}

impl Ferrokit {
    /// Watches a key. The [`Watch`] reports every change that begins after this call has completed.
    ///
    /// ```
    /// # ferrokit::block_on(async {
    /// let kv = ferrokit::open("memory:").await?;
    /// let mut watch = kv.watch("config").await?;
    /// kv.set("config", "new").await?;
    /// let changed = watch.next().await.transpose()?.flatten();
    /// assert_eq!(changed.as_deref(), Some(&b"new"[..]));
    /// # kv.close().await
    /// # }).unwrap();
    /// ```
    ///
    /// # Errors
    /// `TooManyWatches` if the store already has 65,536 of them; the engine's errors.
    pub async fn watch(&self, key: impl AsRef<[u8]> + Send) -> Result<Watch> {
        let key = owned(key.as_ref());
        let flag = Arc::new(Flag::default());
        self.shared.watches.add(&self.shared.store, self.keyspace, &key, &flag)?;
        let mut watch = Watch {
            kv: self.clone(),
            key: key.clone(),
            flag,
            expire_at: None,
            waiting: None,
            is_over: false,
        };
        // Every writer that locks the key from now on sees the watch.
        let keys = KeySet::of([(self.keyspace, &key[..])]);
        drop(Transaction::begin(&self.shared.store, keys).await);
        watch.expire_at = look(self, &key).await?.expire_at;
        Ok(watch)
    }
}

impl Watch {
    /// The key.
    pub fn key(&self) -> &Bytes {
        &self.key
    }

    /// The next change; see [`Watch`]. Dropping the future loses no change.
    pub async fn next(&mut self) -> Option<Result<Option<Bytes>>> {
        poll_fn(|cx| self.poll_value(cx)).await
    }

    /// Like [`next`](Self::next) for a key of any type: returns the key's type instead of its
    /// value. Every write to a collection is a change, also the delivery of entries to a consumer
    /// group.
    pub async fn changed(&mut self) -> Option<Result<Option<Type>>> {
        poll_fn(|cx| self.poll_change(cx).map_ok(|state| state.kind)).await
    }

    fn poll_value(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Option<Bytes>>>> {
        self.poll_change(cx).map(|change| change.map(|state| state?.value))
    }

    fn poll_change(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<KeyState>>> {
        if self.is_over {
            return Poll::Ready(None);
        }
        let waiting = self.waiting.get_or_insert_with(|| {
            let kv = self.kv.clone();
            let key = self.key.clone();
            let flag = Arc::clone(&self.flag);
            Box::pin(next_change(kv, key, flag, self.expire_at))
        });
        let change = ready!(waiting.as_mut().poll(cx));
        self.waiting = None;
        Poll::Ready(match change {
            Ok(Some(state)) => {
                self.expire_at = state.expire_at;
                Some(Ok(state))
            }
            Ok(None) => {
                self.is_over = true;
                None
            }
            Err(error) => {
                self.is_over = true;
                (!error.is_closed()).then_some(Err(error))
            }
        })
    }
}

impl futures_core::Stream for Watch {
    type Item = Result<Option<Bytes>>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.poll_value(cx)
    }
}
