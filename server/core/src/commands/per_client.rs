//! [`PerClient`]: what a feature keeps for a few of the clients.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use super::Session;
use crate::system::lock;

type Values<T> = Mutex<BTreeMap<u64, Arc<Mutex<T>>>>;

/// A value for each session that has needed one. It is dropped with its session.
#[derive(Default)]
pub struct PerClient<T>(Arc<Values<T>>);

impl<T: Default + Send + 'static> PerClient<T> {
    pub fn has(&self, session: &Session) -> bool {
        lock(&self.0).contains_key(&session.client.id)
    }

    pub fn of(&self, session: &mut Session) -> Arc<Mutex<T>> {
        let client = session.client.id;
        let mut values = lock(&self.0);
        let value = values.entry(client).or_insert_with(|| {
            let guard = Guard { values: Arc::clone(&self.0), client };
            session.extras.get_or_insert_default().guards.push(Box::new(guard));
            Arc::default()
        });
        Arc::clone(value)
    }
}

struct Guard<T> {
    values: Arc<Values<T>>,
    client: u64,
}

impl<T> Drop for Guard<T> {
    fn drop(&mut self) {
        let value = lock(&self.values).remove(&self.client);
        // Outside the lock, since it may take others.
        drop(value);
    }
}
