//! A stream that carries many calls. They run side by side, and each is answered when it ends.
//!
//! A status with a reason ends the stream only after all calls that had an effect are answered.

use std::collections::VecDeque;
use std::future::{pending, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::{Buf, BytesMut};
use ferrokit_proto::v1::node_server::Node;
use ferrokit_proto::v1::{Answer, Answers, Call, Calls, Reason, answer, call};
use ferrokit_proto::{PIPELINE_CALLS_MAX, PIPELINE_MESSAGE_BYTES_MAX};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use h2::{RecvStream, SendStream};
use prost::Message;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, sleep_until};
use tonic::{Request, Result, Status};

use super::budget::Charge;
use super::call::Outgoing;
use super::caller::Caller;
use super::connection::Connection;
use super::request::{self, COPIES, Encoding, FIELD_BYTES, PREFIX_BYTES};
use super::routes::Method;
use super::{rules, unary};
use crate::permissions::Rights;

/// The future of a call, and a short answer.
const CALL_BYTES: usize = 2 << 10;
/// A message of answers ends with the one that reaches this size.
const ANSWERS_BYTES: usize = 64 << 10;

/// An answer, and the memory that it holds until it is written.
type Finished = (Answer, Option<Arc<Charge>>);

/// The calls that have arrived and not begun.
struct Inbox {
    body: RecvStream,
    encoding: Encoding,
    received: BytesMut,
    calls: VecDeque<Call>,
    /// For `received` and `calls`.
    charge: Arc<Charge>,
}

/// The answers that the client has not taken.
#[derive(Default)]
struct Outbox {
    finished: VecDeque<Finished>,
    /// The message that HTTP/2 has, since when, and the charges of its answers.
    unwritten: Option<(oneshot::Receiver<()>, Instant, Vec<Arc<Charge>>)>,
}

pub(super) async fn run(
    connection: &Connection,
    mut caller: Caller,
    encoding: Encoding,
    time_left: Option<Duration>,
    body: RecvStream,
    stream: &mut SendStream<Outgoing>,
) -> Result<()> {
    let charge = connection.account.charge(0)?;
    let mut inbox =
        Inbox { body, encoding, received: BytesMut::new(), calls: VecDeque::new(), charge };
    let mut outbox = Outbox::default();
    let mut running = FuturesUnordered::new();
    let mut interruption = pin!(interruption(connection, time_left));
    let mut ending = None;
    let outcome = loop {
        if let Err(status) = outbox.send(stream, &inbox.charge) {
            break Err(status);
        }
        if let Err(status) = caller.refresh(connection) {
            inbox.calls.clear();
            ending = Some(Err(status));
        }
        let room = PIPELINE_CALLS_MAX - running.len() - outbox.finished.len();
        let calls = inbox.calls.drain(..room.min(inbox.calls.len()));
        running.extend(calls.map(|call| perform(connection, caller.rights().cloned(), call)));
        if running.is_empty()
            && outbox.finished.is_empty()
            && let Some(outcome) = ending
        {
            break outcome;
        }
        let ended_calls = poll_fn(|context| {
            let mut ended = Vec::new();
            while let Poll::Ready(Some(finished)) = running.poll_next_unpin(context) {
                ended.push(finished);
            }
            if ended.is_empty() { Poll::Pending } else { Poll::Ready(ended) }
        });
        let may_receive = ending.is_none() && inbox.calls.is_empty();
        tokio::select! {
            biased;
            ended = ended_calls => outbox.finished.extend(ended),
            written = outbox.written(connection.transport.stall_timeout) => if let Err(status) = written {
                // Trailers would queue behind the message. A reset frees it.
                stream.send_reset(h2::Reason::CANCEL);
                break Err(status);
            },
            status = &mut interruption, if ending.is_none() => ending = Some(Err(status)),
            received = inbox.receive(connection), if may_receive => match received {
                Ok(true) => {}
                Ok(false) => ending = Some(Ok(())),
                Err(status) => ending = Some(Err(status)),
            },
            _ = poll_fn(|context| stream.poll_reset(context)) => {
                break Err(Status::cancelled("the client has cancelled the call"));
            }
        }
    };
    // A commit that has begun runs to its end, so that a copy of it finds its outcome.
    while running.next().await.is_some() {}
    outcome
}

async fn interruption(connection: &Connection, time_left: Option<Duration>) -> Status {
    tokio::select! {
        status = connection.transport.drain.begun() => status,
        () = sleep(time_left.unwrap_or_default()), if time_left.is_some() => {
            Status::deadline_exceeded("the deadline has passed")
        }
    }
}

impl Inbox {
    /// Takes the next message. Returns `false` at the end of the stream.
    async fn receive(&mut self, connection: &Connection) -> Result<bool> {
        loop {
            let length = request::announced_length(
                &self.received,
                self.encoding,
                PIPELINE_MESSAGE_BYTES_MAX,
            )?;
            if let Some(length) =
                length.filter(|length| PREFIX_BYTES + length <= self.received.len())
            {
                self.received.advance(PREFIX_BYTES);
                let calls = Calls::decode(self.received.split_to(length).freeze());
                let calls = calls.map_err(|error| Reason::Invalid.status(error.to_string()))?.calls;
                let items: usize = calls.iter().map(items).sum();
                let decoded_bytes = length + calls.len() * size_of::<Call>() + items * FIELD_BYTES;
                self.charge = connection.account.charge(self.received.len() + decoded_bytes)?;
                self.calls = calls.into();
                return Ok(true);
            }
            if self.received.is_empty() {
                self.calls = VecDeque::new();
                self.charge = connection.account.charge(0)?;
            }
            let chunk = tokio::select! {
                biased;
                chunk = request::next_chunk(&mut self.body) => chunk?,
                () = sleep(connection.transport.stall_timeout), if !self.received.is_empty() => {
                    return Err(Status::deadline_exceeded("the client has stalled"));
                }
            };
            match chunk {
                Some(chunk) => {
                    self.charge.add(chunk.len())?;
                    self.received.extend_from_slice(&chunk);
                }
                None if self.received.is_empty() => return Ok(false),
                None => return Err(Reason::Invalid.status("the request is incomplete")),
            }
        }
    }
}

impl Outbox {
    /// Gives HTTP/2 the next message, once it has written the last one.
    fn send(&mut self, stream: &mut SendStream<Outgoing>, charge: &Arc<Charge>) -> Result<()> {
        if self.unwritten.is_some() || self.finished.is_empty() {
            return Ok(());
        }
        let mut message = Answers::default();
        let mut charges = Vec::new();
        let mut bytes = 0;
        while bytes < ANSWERS_BYTES
            && let Some((answer, charge)) = self.finished.pop_front()
        {
            bytes += answer.encoded_len();
            message.answers.push(answer);
            charges.extend(charge);
        }
        let bytes = unary::encode(&message);
        let (sender, written) = oneshot::channel();
        self.unwritten = Some((written, Instant::now(), charges));
        let outgoing = Outgoing { bytes, _charge: Arc::clone(charge), _written: Some(sender) };
        stream.send_data(outgoing, false).map_err(request::gone)
    }

    async fn written(&mut self, patience: Duration) -> Result<()> {
        let Some((written, since, _)) = &mut self.unwritten else { return pending().await };
        tokio::select! {
            biased;
            _ = written => {}
            () = sleep_until(*since + patience) => return Err(Status::deadline_exceeded("the client has stalled")),
        }
        self.unwritten = None;
        Ok(())
    }
}

fn items(call: &Call) -> usize {
    let Some(call::Request::Commit(commit)) = &call.request else { return 0 };
    commit.read_keys.len()
        + commit.read_ranges.len()
        + commit.writes.len()
        + commit.write_conflict_ranges.len()
}

/// Without `rights`, the caller has all.
async fn perform(connection: &Connection, rights: Option<Arc<Rights>>, call: Call) -> Finished {
    let monitor = &connection.transport.monitor;
    let started = monitor.uptime();
    let id = call.id;
    let method = match call.request {
        Some(call::Request::Get(_)) => Method::Get,
        Some(call::Request::Set(_)) => Method::Set,
        Some(call::Request::Clear(_)) => Method::Clear,
        Some(call::Request::Commit(_)) => Method::Commit,
        Some(call::Request::Begin(_)) => Method::Begin,
        Some(call::Request::GetReadVersion(_)) => Method::GetReadVersion,
        None => Method::Pipeline,
    };
    let (response, charge) = match respond(connection, rights.as_deref(), call).await {
        Ok((response, charge)) => (response, Some(charge)),
        Err(mut status) => {
            monitor.count_failure(&status);
            if let Some(rights) = &rights {
                status = rights.redact_error(status);
            }
            (answer::Response::Failure((&status).into()), None)
        }
    };
    let micros = monitor.uptime().saturating_sub(started).as_micros() as u64;
    monitor.count_call(connection.worker, method, micros);
    (Answer { id, response: Some(response) }, charge)
}

async fn respond(
    connection: &Connection,
    rights: Option<&Rights>,
    call: Call,
) -> Result<(answer::Response, Arc<Charge>)> {
    use answer::Response as Out;
    use call::Request as In;
    let charge = connection
        .account
        .charge(CALL_BYTES + COPIES * call.encoded_len() + items(&call) * FIELD_BYTES)?;
    if let Some((rights, request)) = rights.zip(call.request.as_ref()) {
        rules::check_call(rights, request)?;
    }
    let proxy = &connection.transport.routes.proxy;
    let unknown = || Reason::Unsupported.status("the node has no such method");
    let response = match call.request.ok_or_else(unknown)? {
        In::Get(request) => {
            let response = proxy.get(Request::new(request)).await?.into_inner();
            charge.add(response.value.as_ref().map_or(0, |value| value.len()))?;
            Out::Get(response)
        }
        In::Set(request) => Out::Set(proxy.set(Request::new(request)).await?.into_inner()),
        In::Clear(request) => Out::Clear(proxy.clear(Request::new(request)).await?.into_inner()),
        In::Commit(request) => Out::Commit(proxy.commit(Request::new(request)).await?.into_inner()),
        In::Begin(request) => Out::Begin(proxy.begin(Request::new(request)).await?.into_inner()),
        In::GetReadVersion(request) => {
            Out::GetReadVersion(proxy.get_read_version(Request::new(request)).await?.into_inner())
        }
    };
    Ok((response, charge))
}
