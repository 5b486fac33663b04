//! Operations of a view with owned results, which handles and transactions share.

use std::time::Duration;

use bytes::Bytes;
use ferrokit_engine::{Entry, UnixMillis};
use ferrokit_redis::decimal::Number;
use ferrokit_redis::keys::ExpireConditions;
use ferrokit_redis::{Db, Expiry, ManyVisitor, Refusal, Result, Rewrite, Type, Value, pace};

use crate::options::{SetOptions, SetOutcome, Swap, Ttl, Update, after};

pub(crate) fn owned(bytes: &[u8]) -> Bytes {
    pace::note_bytes(bytes.len());
    Bytes::copy_from_slice(bytes)
}

pub(crate) async fn get(db: &mut Db<'_>, key: &[u8]) -> Result<Option<Bytes>> {
    let mut value = None;
    db.get(key, |bytes| value = Some(owned(bytes))).await?;
    Ok(value)
}

pub(crate) async fn set_ex(db: &mut Db<'_>, key: &[u8], value: &[u8], ttl: Duration) -> Result<()> {
    let at = after(db.store().now(), ttl);
    db.set(key, value, Some(at)).await
}

pub(crate) async fn expire(db: &mut Db<'_>, key: &[u8], ttl: Duration) -> Result<bool> {
    let at = after(db.store().now(), ttl);
    db.expire(key, at, ExpireConditions::default()).await
}

pub(crate) async fn set_with(
    db: &mut Db<'_>,
    key: &[u8],
    value: &[u8],
    options: SetOptions,
) -> Result<SetOutcome> {
    let options = options.resolved(db.store().now());
    let mut previous = None;
    let is_set = db.set_with(key, value, &options, |before| previous = before.map(owned)).await?;
    Ok(SetOutcome { is_set, previous })
}

/// Collects the strings of several keys. A key of another type gives `None`.
struct Strings(Vec<Option<Bytes>>);

impl ManyVisitor for Strings {
    fn restart(&mut self) {
        self.0.iter_mut().for_each(|value| *value = None);
    }

    fn visit(&mut self, index: usize, entry: Entry<'_>) {
        if let Some(value) = self.0.get_mut(index) {
            *value = Value::decode(entry.value).as_string().map(owned);
        }
    }
}

pub(crate) async fn mget(db: &mut Db<'_>, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>> {
    let mut strings = Strings(vec![None; keys.len()]);
    db.look_up_many(keys, &mut strings).await?;
    Ok(strings.0)
}

pub(crate) async fn ttl(db: &mut Db<'_>, key: &[u8]) -> Result<Ttl> {
    let expire_time = db.expire_time(key).await?;
    Ok(time_to_live(expire_time, db.store().now()))
}

/// `expire_time` is `None` for what is absent, and `Some(None)` for what does not expire.
pub(crate) fn time_to_live(expire_time: Option<Option<UnixMillis>>, now: UnixMillis) -> Ttl {
    match expire_time {
        None => Ttl::Absent,
        Some(None) => Ttl::Forever,
        Some(Some(at)) => Ttl::Left(Duration::from_millis(at.0.saturating_sub(now.0))),
    }
}

pub(crate) async fn key_type(db: &mut Db<'_>, key: &[u8]) -> Result<Option<Type>> {
    Ok(db.key_info(key).await?.and_then(|info| info.kind))
}

pub(crate) async fn get_range(db: &mut Db<'_>, key: &[u8], start: i64, end: i64) -> Result<Bytes> {
    let mut part = Bytes::new();
    db.get_range(key, start, end, |bytes| part = owned(bytes)).await?;
    Ok(part)
}

/// Converts by way of decimal text, which Redis reads exactly: 0.1 is a tenth.
pub(crate) fn decimal(number: f64) -> Result<Number> {
    Number::parse(number.to_string().as_bytes()).ok_or(Refusal::NOT_A_FLOAT)
}

pub(crate) async fn incr_by_float(db: &mut Db<'_>, key: &[u8], delta: f64) -> Result<f64> {
    let sum = db.incr_by_float(key, decimal(delta)?).await?;
    sum.parse().map_err(|_| Refusal::NOT_FINITE)
}

/// Changes a string by `change`, and returns the new value.
pub(crate) async fn update(
    db: &mut Db<'_>,
    key: &[u8],
    mut change: impl FnMut(Option<&[u8]>) -> Update + Send,
) -> Result<Option<Bytes>> {
    let mut new = None;
    db.rewrite_string(key, |current, out| {
        let current = current.map(|current| current.bytes);
        let (value, expiry) = match change(current) {
            Update::Keep => {
                new = current.map(owned);
                return Ok(Rewrite::Keep);
            }
            Update::Delete => {
                new = None;
                return Ok(Rewrite::Delete);
            }
            Update::Set(value) => (value, Expiry::Keep),
            Update::SetUntil(value, at) => (value, Expiry::At(at)),
        };
        out.extend(&value);
        new = Some(value);
        Ok(Rewrite::Put(expiry))
    })
    .await?;
    Ok(new)
}

pub(crate) async fn compare_and_swap(
    db: &mut Db<'_>,
    key: &[u8],
    expected: Option<&[u8]>,
    new: Option<&[u8]>,
) -> Result<Swap> {
    let mut swap = Swap::Done;
    db.rewrite_string(key, |current, out| {
        let current = current.map(|current| current.bytes);
        if current != expected {
            swap = Swap::Found(current.map(owned));
            return Ok(Rewrite::Keep);
        }
        swap = Swap::Done;
        Ok(match new {
            Some(new) => {
                out.extend(new);
                Rewrite::Put(Expiry::Keep)
            }
            None if current.is_some() => Rewrite::Delete,
            None => Rewrite::Keep,
        })
    })
    .await?;
    Ok(swap)
}

pub(crate) async fn get_del(db: &mut Db<'_>, key: &[u8]) -> Result<Option<Bytes>> {
    let mut value = None;
    db.get_del(key, |before| value = before.map(owned)).await?;
    Ok(value)
}
