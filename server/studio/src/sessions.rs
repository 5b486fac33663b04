//! [`Sessions`]: the logins of users, and the connections that each [`Session`] keeps between requests.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::fmt::Write;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;
use ring::digest::{SHA256, digest};
use ring::rand::{SystemRandom, generate};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

use crate::analysis::Analysis;
use crate::connection::{Connection, Credentials};
use crate::responses::Failure;

const SESSIONS_MAX: usize = 256;
const IDLE_TIME: Duration = Duration::from_secs(60 * 60);
const LIFETIME: Duration = Duration::from_secs(24 * 60 * 60);
const REQUESTS_AT_ONCE: usize = 16;
const KEPT_CONNECTIONS_MAX: usize = 8;
const CONNECTION_IDLE_TIME: Duration = Duration::from_secs(10 * 60);

/// By the hash of their token, so that the time of a lookup tells nothing of a token.
#[derive(Default)]
pub(crate) struct Sessions(RefCell<HashMap<Vec<u8>, Rc<Session>>>);

pub(crate) struct Session {
    /// Each connection logs in anew, so a changed password ends the session.
    pub(crate) credentials: Credentials,
    pub(crate) analysis: RefCell<Option<Analysis>>,
    began_at: Duration,
    used_at: Cell<Duration>,
    /// The one that was used last comes last.
    kept: RefCell<Vec<Kept>>,
    last_serial: Cell<u64>,
    requests: Arc<Semaphore>,
    has_ended: watch::Sender<bool>,
}

/// Which of its connections the page wants.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Purpose {
    pub(crate) name: String,
    /// It is selected when the connection is opened.
    pub(crate) database: u32,
}

/// A connection between two requests.
pub(crate) struct Kept {
    pub(crate) connection: Connection,
    /// By this the page knows whether a transaction or a SELECT still holds.
    pub(crate) serial: u64,
    purpose: Purpose,
    used_at: Duration,
}

fn hash_of(token: &[u8]) -> Vec<u8> {
    digest(&SHA256, token).as_ref().to_vec()
}

impl Sessions {
    /// Returns the token of the new session.
    pub(crate) fn begin(&self, credentials: Credentials, now: Duration) -> Result<String, Failure> {
        let random = generate::<[u8; 32]>(&SystemRandom::new()).map_err(|_| {
            Failure::new(StatusCode::INTERNAL_SERVER_ERROR, "The system has no random numbers.")
        })?;
        let mut token = String::new();
        random.expose().iter().for_each(|byte| _ = write!(token, "{byte:02x}"));
        if self.0.borrow().len() >= SESSIONS_MAX {
            self.make_room();
        }
        let session = Session {
            credentials,
            analysis: RefCell::default(),
            began_at: now,
            used_at: Cell::new(now),
            kept: RefCell::default(),
            last_serial: Cell::new(0),
            requests: Arc::new(Semaphore::new(REQUESTS_AT_ONCE)),
            has_ended: watch::Sender::new(false),
        };
        self.0.borrow_mut().insert(hash_of(token.as_bytes()), Rc::new(session));
        Ok(token)
    }

    /// The user with the most sessions loses one, so that no user can push the others out.
    fn make_room(&self) {
        let sessions = self.0.borrow();
        let mut counts = HashMap::<&[u8], usize>::new();
        sessions.values().for_each(|it| *counts.entry(&it.credentials.user).or_default() += 1);
        let rank = |it: &&Rc<Session>| {
            (counts.get(it.credentials.user.as_slice()), std::cmp::Reverse(it.used_at.get()))
        };
        sessions.values().max_by_key(rank).into_iter().for_each(|session| session.end());
        drop(sessions);
        self.0.borrow_mut().retain(|_, session| !session.has_ended());
    }

    pub(crate) fn find(&self, token: &[u8], now: Duration) -> Result<Rc<Session>, Failure> {
        let session = self.0.borrow().get(&hash_of(token)).cloned();
        let session = session.filter(|it| !it.is_over(now)).ok_or_else(Failure::logged_out)?;
        session.used_at.set(now);
        Ok(session)
    }

    pub(crate) fn end_what_is_idle(&self, now: Duration) {
        self.0.borrow_mut().retain(|_, session| {
            if session.is_over(now) {
                session.end();
            }
            session.kept.borrow_mut().retain(|kept| now < kept.used_at + CONNECTION_IDLE_TIME);
            !session.has_ended()
        });
    }
}

impl Session {
    fn has_ended(&self) -> bool {
        *self.has_ended.borrow()
    }

    fn is_over(&self, now: Duration) -> bool {
        let is_busy = self.requests.available_permits() < REQUESTS_AT_ONCE;
        let is_idle = !is_busy && now >= self.used_at.get() + IDLE_TIME;
        self.has_ended() || is_idle || now >= self.began_at + LIFETIME
    }

    /// Closes its connections, also those that are in use.
    pub(crate) fn end(&self) {
        self.has_ended.send_replace(true);
        self.kept.borrow_mut().clear();
        self.analysis.take();
    }

    /// `None` if the session ends first.
    pub(crate) async fn while_it_lasts<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let mut has_ended = self.has_ended.subscribe();
        tokio::select! {
            biased;
            _ = has_ended.wait_for(|has_ended| *has_ended) => None,
            done = work => Some(done),
        }
    }

    /// Counts a request until the result is dropped.
    pub(crate) fn admit(&self) -> Result<OwnedSemaphorePermit, Failure> {
        let why = "The session has too many requests under way.";
        let permit = Arc::clone(&self.requests).try_acquire_owned();
        permit.map_err(|_| Failure::new(StatusCode::TOO_MANY_REQUESTS, why))
    }

    /// A connection that is in use is not kept, so it closes when its request is given up.
    pub(crate) fn take(&self, purpose: &Purpose) -> Option<Kept> {
        let mut kept = self.kept.borrow_mut();
        kept.retain_mut(|it| it.purpose != *purpose || it.connection.is_open());
        let index = kept.iter().rposition(|it| it.purpose == *purpose)?;
        Some(kept.remove(index))
    }

    pub(crate) fn adopt(&self, connection: Connection, purpose: Purpose) -> Kept {
        self.last_serial.update(|serial| serial + 1);
        Kept { connection, serial: self.last_serial.get(), purpose, used_at: Duration::ZERO }
    }

    pub(crate) fn keep(&self, used: Kept, now: Duration) {
        let mut kept = self.kept.borrow_mut();
        if kept.len() >= KEPT_CONNECTIONS_MAX {
            // One that has a twin is the least loss.
            let has_twin = |it: &Kept| it.purpose == used.purpose;
            let index = kept.iter().position(has_twin).unwrap_or(0);
            kept.remove(index);
        }
        kept.push(Kept { used_at: now, ..used });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn begin(sessions: &Sessions, user: &str, now: Duration) -> String {
        sessions.begin(Credentials { user: user.into(), password: Vec::new() }, now).unwrap()
    }

    #[test]
    fn a_session_ends_when_it_is_idle_or_old() {
        let sessions = Sessions::default();
        let [idle, used] = ["a", "b"].map(|user| begin(&sessions, user, Duration::ZERO));
        let mut now = Duration::ZERO;
        while now < LIFETIME {
            assert!(sessions.find(used.as_bytes(), now).is_ok());
            assert_eq!(
                now >= IDLE_TIME,
                sessions.0.borrow()[&hash_of(idle.as_bytes())].is_over(now)
            );
            now += IDLE_TIME / 2;
        }
        assert!(sessions.find(used.as_bytes(), now).is_err());
        sessions.end_what_is_idle(now);
        assert!(sessions.0.borrow().is_empty());
    }

    #[test]
    fn a_user_with_many_sessions_pushes_out_only_their_own() {
        let sessions = Sessions::default();
        let modest = begin(&sessions, "modest", Duration::ZERO);
        let now = Duration::from_secs(1);
        (0..2 * SESSIONS_MAX).for_each(|_| drop(begin(&sessions, "greedy", now)));
        assert_eq!(sessions.0.borrow().len(), SESSIONS_MAX);
        assert!(sessions.find(modest.as_bytes(), now).is_ok());
    }
}
