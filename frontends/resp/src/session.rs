//! [`Session`]: the state that a connection keeps between commands.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use ferrokit_engine::KeyspaceId;

use crate::batch::GETS_MAX;
use crate::blocking::Blocked;
use crate::client::{Client, flag};
use crate::commands::Transacting;
use crate::measurements::Meter;
use crate::pubsub::Subscriptions;
use crate::scripts::{LibraryChange, Outbox};
use crate::tracking;

/// Whether a client wants replies (CLIENT REPLY).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Replies {
    On,
    Off,
    /// The current command is not answered.
    SkipThis,
    /// The next command is not answered.
    SkipNext,
}

/// Reasons why a session's commands leave the fast path; bits of [`Session::special`].
pub(crate) mod special {
    /// Replies are off, or one is skipped.
    pub(crate) const REPLIES: u32 = 1;
    /// The client has subscriptions.
    pub(crate) const SUBSCRIBED: u32 = 1 << 1;
    /// The current command is part of a transaction: its reply is an element of another one.
    pub(crate) const EXECUTING: u32 = 1 << 2;
    /// The current command has waited for a key, and runs again.
    pub(crate) const RETRYING: u32 = 1 << 8;
    /// Keys that the client reads may have to be tracked.
    pub(crate) const TRACKING: u32 = 1 << 3;
    /// CLIENT CACHING was given.
    pub(crate) const CACHING: u32 = 1 << 4;
    /// A script has sent the current command. [`EXECUTING`] is set, too.
    pub(crate) const SCRIPTING: u32 = 1 << 5;
    /// The shutdown has cut off a script, so its transaction must not commit.
    pub(crate) const ABANDONED: u32 = 1 << 6;
}

/// The state of a client's session.
pub(crate) struct Session {
    pub(crate) client: Arc<Client>,
    /// The index of the worker, whose counters the session uses.
    pub(crate) worker: usize,
    pub(crate) keyspace: KeyspaceId,
    replies: Replies,
    /// The client may run commands: it gave the password, or there is none.
    pub(crate) is_authenticated: bool,
    /// Why its commands leave the fast path: bits of [`special`].
    pub(crate) special: u32,
    pub(crate) subscriptions: Option<Box<Subscriptions>>,
    /// Set by CLIENT TRACKING ON.
    pub(crate) tracking: Option<Box<tracking::Options>>,
    /// The current command wrote pushes, which are sent whatever CLIENT REPLY says.
    pub(crate) has_pushed: bool,
    /// Present while the client watches keys or queues commands.
    pub(crate) transacting: Option<Box<Transacting>>,
    /// Set if the current command is answered later.
    pub(crate) blocked: Option<Box<Blocked>>,
    /// Present from a script's first PUBLISH until its transaction ends.
    pub(crate) outbox: Option<Box<Outbox>>,
    /// Present from the first change of the libraries in EXEC until its commit.
    pub(crate) library_change: Option<Box<LibraryChange>>,
    /// The last eviction for this client left the data over its limit.
    pub(crate) found_no_room: bool,
    /// The most GETs that are collected for one batched read.
    pub(crate) gets_max: usize,
    /// Measures how long its commands take.
    pub(crate) meter: Meter,
    /// The connection ends after the replies written so far.
    pub(crate) is_closing: bool,
}

impl Session {
    pub(crate) fn new(client: Arc<Client>, worker: usize) -> Self {
        Self {
            client,
            worker,
            keyspace: KeyspaceId::DEFAULT,
            replies: Replies::On,
            is_authenticated: false,
            special: 0,
            subscriptions: None,
            tracking: None,
            has_pushed: false,
            transacting: None,
            blocked: None,
            outbox: None,
            library_change: None,
            found_no_room: false,
            gets_max: GETS_MAX,
            meter: Meter::default(),
            is_closing: false,
        }
    }

    /// Whether consecutive GETs may be run as one batched read.
    #[inline]
    pub(crate) fn may_defer_gets(&self) -> bool {
        self.special == 0 && self.transacting.is_none() && self.is_authenticated
    }

    /// Publishes the memory that the session holds, for CLIENT LIST and the memory limit.
    #[inline]
    pub(crate) fn show_memory(&self) {
        if self.transacting.is_some() || self.subscriptions.is_some() {
            self.show_much();
        } else {
            self.client.sizes.queued.store(0, Ordering::Relaxed);
            self.client.sizes.interests.store(0, Ordering::Relaxed);
        }
    }

    #[cold]
    fn show_much(&self) {
        let transacting = self.transacting.as_deref();
        let queued = transacting.map_or(0, Transacting::queued_bytes);
        let watched = transacting.map_or(0, Transacting::watched_bytes);
        let subscribed = self.subscriptions.as_ref().map_or(0, |it| it.bytes());
        self.client.sizes.queued.store(queued, Ordering::Relaxed);
        self.client.sizes.interests.store(watched + subscribed, Ordering::Relaxed);
    }

    pub(crate) fn replies(&self) -> Replies {
        self.replies
    }

    pub(crate) fn set_replies(&mut self, replies: Replies) {
        self.replies = replies;
        self.set_special(special::REPLIES, replies != Replies::On);
    }

    /// Drops all subscriptions without confirming them.
    pub(crate) fn give_up_subscriptions(&mut self) {
        self.subscriptions = None;
        self.set_special(special::SUBSCRIBED, false);
    }

    /// Called after each command. CLIENT CACHING applies to one command, or to the transaction that
    /// the command is queued for.
    pub(crate) fn forget_caching(&mut self) {
        let is_client_command = self.client.last_command().starts_with("client|");
        if is_client_command || self.client.is(flag::MULTI) {
            return;
        }
        self.set_special(special::CACHING, false);
        if let Some(options) = &mut self.tracking {
            options.is_caching_given = false;
        }
    }

    pub(crate) fn set_special(&mut self, bit: u32, is_set: bool) {
        if is_set {
            self.special |= bit;
        } else {
            self.special &= !bit;
        }
    }

    /// Whether the current command is answered. Advances CLIENT REPLY SKIP.
    pub(crate) fn wants_reply(&mut self) -> bool {
        let has_pushed = std::mem::take(&mut self.has_pushed);
        match self.replies {
            Replies::On => return true,
            Replies::Off => {}
            Replies::SkipThis => self.set_replies(Replies::On),
            Replies::SkipNext => self.set_replies(Replies::SkipThis),
        }
        has_pushed
    }
}
