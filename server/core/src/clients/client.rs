//! [`Client`]: the part of a connection that other threads see and reach.
//!
//! # Pushes
//! Messages, invalidations and lines for MONITOR are appended to the client's *outbox*. The
//! connection's task moves them to the end of the reply buffer whenever no reply is half written.
//! The outbox is an empty vector until the first push. A client with more unsent output than its
//! class allows is cut off, and so is one whose tenant has no memory for it.
//!
//! The protocol of a push is read and changed under the lock of the outbox. So no push in the old
//! protocol follows the reply to HELLO.
//!
//! Lock order: `outbox`, `identity`, `user` and `waker` are leaves. No other lock is taken while one of
//! them is held, except that of `work`.

use std::sync::atomic::{
    AtomicBool, AtomicI32, AtomicU8, AtomicU16, AtomicU32, AtomicU64, AtomicUsize, Ordering,
};
use std::sync::{Arc, Mutex};
use std::task::Waker;

use bitflags::bitflags;
use ferrokit_protocol::{Protocol, Reply};
use ferrokit_work::{FREE_BYTES, Stop, Work};

use super::address::Address;
use super::outbox::Outbox;
use super::push::{Invalidation, Push};
use super::wait_state::{Unblocking, WaitState};
use crate::access::user::User;
use crate::access::users::DEFAULT_USER;
use crate::configuration::settings::Settings;
use crate::configuration::settings::output_limits::Class;
use crate::system::lock;

const CUT_OFF: Stop = Stop("ERR the connection is being closed");

/// How a connection is asked to end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Ending {
    /// The connection stays open.
    Open = 0,
    /// End once the current replies are sent.
    Finish = 1,
    /// End at once.
    Cut = 2,
}

bitflags! {
    /// States of a client.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct ClientFlags: u32 {
        const MONITOR = 1;
        /// Subscribed to a channel, a pattern or a shard channel.
        const PUBSUB = 1 << 1;
        /// Between MULTI and EXEC.
        const MULTI = 1 << 2;
        const BLOCKED = 1 << 3;
        const TRACKING = 1 << 4;
        /// The client that should receive its invalidations has disconnected.
        const BROKEN_REDIRECT = 1 << 5;
        const BROADCAST = 1 << 6;
        /// The client gets no invalidations for its own changes.
        const NO_LOOP = 1 << 7;
        const CLOSING = 1 << 8;
        const NO_EVICT = 1 << 9;
        const NO_TOUCH = 1 << 10;
        /// Blocked with a timeout.
        const TIMED = 1 << 11;
        /// A replica of this server.
        const REPLICA = 1 << 12;
        /// The link to this server's primary.
        const PRIMARY = 1 << 13;
        /// It has sent READONLY.
        const READ_ONLY = 1 << 14;
        /// It has sent `CLIENT CAPA redirect`.
        const FOLLOWS_REDIRECTS = 1 << 15;
    }
}

/// Why a client gets an invalidation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Recipient {
    /// It has read the key.
    Reader,
    /// The reader has named it with REDIRECT.
    Redirected,
}

/// What a client says about itself.
#[derive(Debug, Default, Clone)]
pub struct Identity {
    pub name: String,
    pub(crate) library_name: String,
    pub(crate) library_version: String,
}

/// The memory that a connection uses, as of its last exchange.
#[derive(Default)]
pub(crate) struct BufferSizes {
    /// Bytes of requests that have not run.
    pub input: AtomicUsize,
    /// Free room in the input buffer.
    pub(crate) input_room: AtomicUsize,
    /// Bytes of unsent replies.
    pub unsent: AtomicUsize,
    /// The capacity of the reply buffer.
    pub(crate) reply_capacity: AtomicUsize,
    /// Bytes of commands queued by MULTI.
    pub(crate) queued: AtomicUsize,
    /// Bytes of watches and subscriptions.
    pub(crate) interests: AtomicUsize,
    /// How much of this is included in the sum over all clients.
    pub(crate) counted: AtomicUsize,
}

/// A connection, as other threads see it.
pub struct Client {
    pub id: u64,
    pub peer: Address,
    pub local: Address,
    pub descriptor: i32,
    pub is_of_studio: bool,
    /// All times here are in seconds since the server started.
    pub(crate) connected_at: u64,
    pub last_active_at: AtomicU64,
    /// Since when the client has not read its replies; 0 if none wait.
    pub(crate) stalled_since: AtomicU64,
    /// Since when the output exceeds the soft limit of the client's class; 0 if it does not.
    pub(crate) over_soft_since: AtomicU64,
    pub(crate) sizes: BufferSizes,
    /// What it has reserved, and its command if that is long.
    pub work: Arc<Work>,
    pub database: AtomicU32,
    /// How many it has of each [`Kind`](super::pubsub::Kind).
    pub(crate) subscriptions: [AtomicU32; 3],
    /// Commands queued by MULTI; -1 outside of a transaction.
    pub(crate) queued: AtomicI32,
    /// The id of the client that receives its invalidations; 0 for the client itself.
    pub(crate) redirect_to: AtomicU64,
    protocol: AtomicU8,
    flags: AtomicU32,
    /// The number of the last command run plus one, or 0.
    last_command: AtomicU16,
    identity: Mutex<Option<Box<Identity>>>,
    /// `None` for the default user.
    user: Mutex<Option<Arc<User>>>,
    ending: AtomicU8,
    /// Whether a blocking command waits for its answer.
    pub(crate) waits: WaitState,
    /// Its output exceeded the limit of its class.
    is_over_limit: AtomicBool,
    has_pushes: AtomicBool,
    outbox: Mutex<Outbox>,
    waker: Mutex<Option<Waker>>,
    settings: Arc<Settings>,
    /// The bound of unsent output for any class.
    output_bound: usize,
}

/// The addresses of a connection.
#[derive(Debug, Clone)]
pub struct Endpoints {
    pub peer: Address,
    pub local: Address,
    pub descriptor: i32,
    /// The addresses are then those of a browser's connection to the studio.
    pub is_of_studio: bool,
}

impl Endpoints {
    /// Those of a client without a socket.
    pub fn nowhere() -> Self {
        let address = Address::Tcp(([127, 0, 0, 1], 1).into());
        Self { peer: address.clone(), local: address, descriptor: -1, is_of_studio: false }
    }
}

/// The size of the buffers that every active connection gets.
pub(crate) const STANDARD_BUFFER_BYTES: usize = 64 << 10;

impl Client {
    pub fn new(
        id: u64,
        ends: Endpoints,
        now: u64,
        settings: Arc<Settings>,
        output_bound: usize,
    ) -> Self {
        Self {
            id,
            peer: ends.peer,
            local: ends.local,
            descriptor: ends.descriptor,
            is_of_studio: ends.is_of_studio,
            connected_at: now,
            last_active_at: AtomicU64::new(now),
            stalled_since: AtomicU64::new(0),
            over_soft_since: AtomicU64::new(0),
            sizes: BufferSizes::default(),
            work: Arc::default(),
            database: AtomicU32::new(0),
            subscriptions: Default::default(),
            queued: AtomicI32::new(-1),
            redirect_to: AtomicU64::new(0),
            protocol: AtomicU8::new(2),
            flags: AtomicU32::new(0),
            last_command: AtomicU16::new(0),
            identity: Mutex::new(None),
            user: Mutex::new(None),
            ending: AtomicU8::new(Ending::Open as u8),
            waits: WaitState::default(),
            is_over_limit: AtomicBool::new(false),
            has_pushes: AtomicBool::new(false),
            outbox: Mutex::default(),
            waker: Mutex::new(None),
            settings,
            output_bound,
        }
    }

    pub(crate) fn set_last_command(&self, number: u16) {
        self.last_command.store(number + 1, Ordering::Relaxed);
    }

    /// The number of the last command run.
    pub(crate) fn last_command(&self) -> Option<u16> {
        self.last_command.load(Ordering::Relaxed).checked_sub(1)
    }

    pub fn identity(&self) -> Identity {
        lock(&self.identity).as_deref().cloned().unwrap_or_default()
    }

    pub(crate) fn change_identity(&self, change: impl FnOnce(&mut Identity)) {
        change(lock(&self.identity).get_or_insert_default());
    }

    /// The name of its user.
    pub fn user_name(&self) -> Vec<u8> {
        lock(&self.user).as_ref().map_or(DEFAULT_USER, |user| &user.name).to_vec()
    }

    pub(crate) fn belongs_to(&self, user: &User) -> bool {
        match lock(&self.user).as_deref() {
            Some(own) => std::ptr::eq(own, user),
            None => *user.name == *DEFAULT_USER,
        }
    }

    pub(crate) fn set_user(&self, user: &Arc<User>) {
        *lock(&self.user) = (*user.name != *DEFAULT_USER).then(|| Arc::clone(user));
    }

    /// Publishes how many commands MULTI has queued; `None` outside of a transaction.
    pub(crate) fn show_queued(&self, count: Option<usize>) {
        let shown = count.map_or(-1, |count| i32::try_from(count).unwrap_or(i32::MAX));
        self.queued.store(shown, Ordering::Relaxed);
        self.set_flag(ClientFlags::MULTI, count.is_some());
    }

    #[inline]
    pub fn flags(&self) -> ClientFlags {
        ClientFlags::from_bits_retain(self.flags.load(Ordering::Relaxed))
    }

    pub fn add_flags(&self, flags: ClientFlags) {
        self.flags.fetch_or(flags.bits(), Ordering::Relaxed);
    }

    pub(crate) fn remove_flags(&self, flags: ClientFlags) {
        self.flags.fetch_and(!flags.bits(), Ordering::Relaxed);
    }

    /// Whether the client has any of these flags.
    #[inline]
    pub fn is(&self, flags: ClientFlags) -> bool {
        self.flags().intersects(flags)
    }

    /// Adds or removes a flag.
    pub(crate) fn set_flag(&self, flag: ClientFlags, is_set: bool) {
        if is_set { self.add_flags(flag) } else { self.remove_flags(flag) }
    }

    /// The answer of CLIENT GETREDIR: -1 without tracking, 0 if the client itself gets its
    /// invalidations.
    pub(crate) fn redirect(&self) -> i64 {
        if !self.is(ClientFlags::TRACKING) {
            return -1;
        }
        i64::try_from(self.redirect_to.load(Ordering::Relaxed)).unwrap_or(i64::MAX)
    }

    /// The class whose output limits apply. A monitor is a normal client.
    pub(crate) fn class(&self) -> Class {
        match self.flags() {
            flags if flags.contains(ClientFlags::PUBSUB) => Class::PubSub,
            flags if flags.contains(ClientFlags::REPLICA) => Class::Replica,
            _ => Class::Normal,
        }
    }

    /// Its type in CLIENT LIST and CLIENT KILL. `None` for the primary.
    pub(crate) fn listed_class(&self) -> Option<Class> {
        (!self.is(ClientFlags::PRIMARY)).then(|| self.class())
    }

    /// The most unsent output that the client may have.
    #[inline]
    pub(crate) fn output_limit(&self) -> usize {
        match self.settings.client_output_buffer_limit.hard_bytes(self.class()) {
            0 => self.output_bound,
            bytes => bytes.min(self.output_bound),
        }
    }

    /// Sets the task to wake for a push or a request to end.
    pub fn set_waker(&self, waker: &Waker) {
        *lock(&self.waker) = Some(waker.clone());
    }

    /// Wakes the task of the connection.
    pub fn wake(&self) {
        let waker = lock(&self.waker).clone();
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    pub fn ending(&self) -> Ending {
        match self.ending.load(Ordering::Acquire) {
            0 => Ending::Open,
            1 => Ending::Finish,
            _ => Ending::Cut,
        }
    }

    pub fn end(&self, ending: Ending) {
        self.ending.fetch_max(ending as u8, Ordering::AcqRel);
        if ending == Ending::Cut {
            self.work.close(CUT_OFF);
        }
        self.wake();
    }

    /// Asks its long command to end. Returns false if it has none.
    pub(crate) fn stop_operation(&self, stop: Stop) -> bool {
        let has_any = self.work.stop_listed(stop);
        if has_any {
            self.wake();
        }
        has_any
    }

    /// Ends the wait of a blocking command. Returns false if there is none.
    pub fn unblock(&self, how: Unblocking) -> bool {
        let has_waited = self.waits.unblock(how);
        if has_waited {
            self.wake();
        }
        has_waited
    }

    /// Cuts the client off because of its unsent output.
    pub(crate) fn end_over_limit(&self) {
        self.is_over_limit.store(true, Ordering::Relaxed);
        self.end(Ending::Cut);
    }

    pub(crate) fn is_over_limit(&self) -> bool {
        self.is_over_limit.load(Ordering::Relaxed)
    }

    pub fn protocol(&self) -> Protocol {
        match self.protocol.load(Ordering::Relaxed) {
            2 => Protocol::Resp2,
            _ => Protocol::Resp3,
        }
    }

    /// Changes the protocol; called by the client's own task. Pushes in the old protocol are moved
    /// to `reply` first.
    pub(crate) fn set_protocol(&self, protocol: Protocol, reply: &mut Reply) {
        let mut outbox = lock(&self.outbox);
        outbox.move_to(reply);
        let version = if protocol == Protocol::Resp3 { 3 } else { 2 };
        self.protocol.store(version, Ordering::Relaxed);
        reply.set_protocol(protocol);
    }

    /// Sends the client a push after all earlier ones.
    pub fn push(&self, push: &Push) {
        self.append(push.len(), |outbox, protocol| push.write_in(protocol, outbox));
    }

    /// Sends the client bytes that are complete replies.
    pub(crate) fn push_raw(&self, bytes: &[u8]) {
        self.append(bytes.len(), |outbox, _| outbox.extend_from_slice(bytes));
    }

    /// Tells the client that keys have changed. In RESP2 only a subscriber can be told, and only
    /// what another client redirects to it.
    pub(crate) fn push_invalidation(&self, push: &Invalidation, recipient: Recipient) {
        let is_listening = recipient == Recipient::Redirected && self.is(ClientFlags::PUBSUB);
        self.append(push.len(), |outbox, protocol| {
            if protocol == Protocol::Resp3 || is_listening {
                push.write_in(protocol, outbox);
            }
        });
    }

    /// Tells a RESP3 client that the receiver of its invalidations has disconnected.
    pub(crate) fn push_broken_redirect(&self, to: i64) {
        let mut push = Reply::new(Protocol::Resp3, usize::MAX);
        push.push(2);
        push.bulk(b"tracking-redir-broken");
        push.integer(to);
        self.append(push.unsent().len(), |outbox, protocol| {
            if protocol == Protocol::Resp3 {
                outbox.extend_from_slice(push.unsent());
            }
        });
    }

    fn append(&self, len: usize, write: impl FnOnce(&mut Vec<u8>, Protocol)) {
        if self.ending() == Ending::Cut {
            return;
        }
        let mut outbox = lock(&self.outbox);
        let waiting = self.sizes.unsent.load(Ordering::Relaxed) + outbox.len();
        // The replies will need room for the pushes too.
        let lacks_memory = waiting + len > FREE_BYTES
            && (len > self.work.room_bytes() || !outbox.try_reserve(&self.work, len));
        if waiting + len > self.output_limit() || lacks_memory {
            *outbox = Outbox::default();
            drop(outbox);
            return self.end_over_limit();
        }
        write(&mut outbox.bytes, self.protocol());
        drop(outbox);
        if !self.has_pushes.swap(true, Ordering::AcqRel) {
            self.wake();
        }
    }

    /// Whether the outbox has pushes.
    #[inline]
    pub fn has_pushes(&self) -> bool {
        self.has_pushes.load(Ordering::Acquire)
    }

    /// Moves the pushes to `reply`, which must end with a whole reply. Called by the client's own
    /// task.
    #[cold]
    pub fn take_pushes(&self, reply: &mut Reply) {
        // This comes first, so that a push that arrives now announces itself again.
        self.has_pushes.store(false, Ordering::Release);
        let mut outbox = lock(&self.outbox);
        outbox.move_to(reply);
    }

    /// Bytes of unsent output, replies and pushes.
    pub(crate) fn waiting_bytes(&self) -> usize {
        self.sizes.unsent.load(Ordering::Relaxed) + lock(&self.outbox).len()
    }

    /// The memory of the connection, as far as the client's behaviour determines it.
    pub fn memory_bytes(&self) -> usize {
        let sizes = [&self.sizes.input, &self.sizes.input_room, &self.sizes.reply_capacity];
        let buffers: usize = sizes.iter().map(|size| size.load(Ordering::Relaxed)).sum();
        let session = [&self.sizes.queued, &self.sizes.interests];
        let session: usize = session.iter().map(|size| size.load(Ordering::Relaxed)).sum();
        size_of::<Self>() + buffers + session + lock(&self.outbox).bytes.capacity()
    }

    /// Memory that the client causes: what its session keeps, and buffers beyond the size that
    /// every active connection gets.
    #[inline]
    pub(crate) fn held_bytes(&self) -> usize {
        let of = |size: &AtomicUsize| size.load(Ordering::Relaxed);
        let beyond = |used: usize, all: usize| used.max(all.saturating_sub(STANDARD_BUFFER_BYTES));
        let input = of(&self.sizes.input);
        let input = beyond(input, input + of(&self.sizes.input_room));
        let output = beyond(of(&self.sizes.unsent), of(&self.sizes.reply_capacity));
        // The outbox is not counted, since it is moved to the replies soon.
        input + output + of(&self.sizes.queued) + of(&self.sizes.interests)
    }

    /// Whether the output has exceeded the soft limit of the client's class for too long. It must
    /// be called every second.
    pub(crate) fn is_over_soft_limit(&self, now: u64) -> bool {
        let limit = self.settings.client_output_buffer_limit.of(self.class());
        if limit.soft_bytes == 0 || self.waiting_bytes() <= limit.soft_bytes {
            self.over_soft_since.store(0, Ordering::Relaxed);
            return false;
        }
        let since = self.over_soft_since.load(Ordering::Relaxed);
        if since == 0 {
            self.over_soft_since.store(now.max(1), Ordering::Relaxed);
            return false;
        }
        now.saturating_sub(since) > limit.soft_secs
    }
}
