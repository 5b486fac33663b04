//! A reactor with pairs of sockets. Without a suitable io_uring, these tests are skipped.

use std::io::{Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use ferrokit_engine::{Env, block_on};
use ferrokit_testing::{PATIENCE, or_skip};
use tokio::io::{AsyncRead, ReadBuf};

use super::*;
use crate::network::incoming::READ_BYTES_MAX;
use crate::network::transport::Transport;
use crate::system::rounds::next_round;

/// A connection that waits for a request, and its client.
fn idle_pair(reactor: &Rc<Reactor>) -> (RingStream<UnixStream>, UnixStream) {
    let (socket, peer) = UnixStream::pair().unwrap();
    socket.set_nonblocking(true).unwrap();
    peer.set_read_timeout(Some(PATIENCE)).unwrap();
    let mut stream = RingStream::new(Rc::clone(reactor), socket);
    assert!(!has_request(&mut stream));
    (stream, peer)
}

fn has_request(stream: &mut RingStream<UnixStream>) -> bool {
    stream.poll_request(&mut Context::from_waker(Waker::noop())).is_ready()
}

fn read(stream: &mut RingStream<UnixStream>, room: usize) -> Vec<u8> {
    let mut bytes = vec![0; room];
    let mut buffer = ReadBuf::new(&mut bytes);
    let polled = Pin::new(stream).poll_read(&mut Context::from_waker(Waker::noop()), &mut buffer);
    assert!(matches!(polled, Poll::Ready(Ok(()))), "{polled:?}");
    buffer.filled().to_vec()
}

fn run(reactor: &Reactor, then: Then) {
    reactor.run(std::iter::empty(), &mut [], then);
}

/// Gives a sleep that ends too early the time to do so.
fn linger() {
    block_on(Env::system().timer.sleep(Duration::from_millis(20)));
}

#[test]
fn one_call_sends_a_reply_sleeps_and_reads_the_next_request() {
    let Some(reactor) = or_skip("a reactor", Reactor::open()) else { return };
    let (mut stream, mut peer) = idle_pair(&reactor);
    let socket = stream.plain().unwrap().descriptor();
    let mut sent = [0];
    std::thread::scope(|scope| {
        scope.spawn(|| {
            peer.read_exact(&mut [0; 5]).unwrap();
            linger();
            peer.write_all(b"request").unwrap();
        });
        reactor.run([(socket, &b"reply"[..])].into_iter(), &mut sent, Then::Sleep);
    });
    assert_eq!(sent, [5]);
    // This stays in the socket, and so shows that the read below takes no system call.
    peer.write_all(b"later").unwrap();
    assert_eq!(read(&mut stream, 100), b"request");
}

#[test]
fn a_send_that_falls_short_ends_the_sleep_and_has_its_count() {
    let Some(reactor) = or_skip("a reactor", Reactor::open()) else { return };
    let (socket, mut peer) = UnixStream::pair().unwrap();
    let reply = vec![7; 16 << 20];
    let mut sent = [0; 2];
    reactor.run([(socket.as_raw_fd(), &*reply); 2].into_iter(), &mut sent, Then::Sleep);
    drop(socket);
    let arrived = peer.read_to_end(&mut Vec::new()).unwrap();
    assert!((1..reply.len()).contains(&arrived));
    assert_eq!(sent, [arrived, 0]);
}

#[test]
fn a_connection_that_does_not_read_stops_its_client() {
    let Some(reactor) = or_skip("a reactor", Reactor::open()) else { return };
    let (mut stream, mut peer) = idle_pair(&reactor);
    peer.set_nonblocking(true).unwrap();
    let mut written = Vec::new();
    let mut fill = || {
        let before = written.len();
        loop {
            let chunk = [written.len() as u8; 1001];
            let Ok(len) = peer.write(&chunk) else { return written.len() - before };
            written.extend_from_slice(&chunk[..len]);
        }
    };
    fill();
    let mut accepted = 0;
    for _ in 0..100 {
        run(&reactor, Then::Poll);
        assert!(has_request(&mut stream));
        accepted += fill();
    }
    assert!(accepted <= 2 * READ_BYTES_MAX, "{accepted}");
    let bytes = [read(&mut stream, 10), read(&mut stream, 16 << 20)].concat();
    assert!(bytes == written);
}

#[test]
fn more_sockets_than_buffers_are_read_and_the_buffers_come_back() {
    let Some(reactor) = or_skip("a reactor", Reactor::open()) else { return };
    let mut pairs: Vec<_> = (0..140).map(|_| idle_pair(&reactor)).collect();
    for round in 0..4 {
        let request = |index| format!("{round} {index}").into_bytes();
        for (index, (stream, peer)) in pairs.iter_mut().enumerate() {
            assert!(!has_request(stream));
            peer.write_all(&request(index)).unwrap();
        }
        (0..pairs.len()).for_each(|_| run(&reactor, Then::Poll));
        for (index, (stream, _)) in pairs.iter_mut().enumerate() {
            assert_eq!(read(stream, 100), request(index));
        }
    }
    drop(pairs);
    // Each of these ends with a buffer in its hands.
    for _ in 0..200 {
        let (stream, mut peer) = idle_pair(&reactor);
        peer.write_all(b"request").unwrap();
        run(&reactor, Then::Poll);
        assert!(Box::new(stream).detach().is_err());
    }
}

#[test]
fn a_socket_that_is_dropped_while_it_waits_is_closed() {
    let Some(reactor) = or_skip("a reactor", Reactor::open()) else { return };
    let (stream, mut peer) = idle_pair(&reactor);
    run(&reactor, Then::Poll);
    drop(stream);
    let (mut successor, _client) = idle_pair(&reactor);
    run(&reactor, Then::Poll);
    peer.set_nonblocking(true).unwrap();
    assert_eq!(peer.read(&mut [0]).unwrap(), 0);
    assert!(!has_request(&mut successor));
}

#[test]
fn another_thread_ends_the_sleep_each_time() {
    let Some(reactor) = or_skip("a reactor", Reactor::open()) else { return };
    for _ in 0..3 {
        let waker = reactor.waker();
        let has_woken = AtomicBool::new(false);
        reactor.begin_round();
        std::thread::scope(|scope| {
            scope.spawn(|| {
                linger();
                has_woken.store(true, Ordering::SeqCst);
                waker.wake();
            });
            run(&reactor, Then::Sleep);
            assert!(has_woken.load(Ordering::SeqCst));
        });
    }
    reactor.waker().wake();
    run(&reactor, Then::Sleep);
}

#[test]
fn a_paused_task_continues_after_a_poll_and_prevents_the_sleep() {
    let Some(reactor) = or_skip("a reactor", Reactor::open()) else { return };
    let waker = reactor.waker();
    assert!(pin!(next_round()).poll(&mut Context::from_waker(&waker)).is_pending());
    run(&reactor, Then::Return);
    assert!(!reactor.is_woken() && reactor.has_work());
    run(&reactor, Then::Sleep);
    assert!(reactor.is_woken());
}
