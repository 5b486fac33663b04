//! Workers on one thread and a simulated clock, so that each test decides when a round ends.

use std::io::{self, Read, Write};
use std::net::{TcpListener as StdListener, TcpStream as Peer};
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};

use ferrokit_engine::{Clock, UnixMillis};
use ferrokit_storage::sim::{FaultKind, FaultPlan, OpKind, SimMachine};
use ferrokit_testing::or_skip;
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Runtime};
use tokio::task::yield_now;

use super::accepting::connect;
use super::load_meter::WINDOW;
use super::placement::Seat;
use super::scaling::Load;
use super::*;
use crate::commands::seams::Assembly;
use crate::configuration::config::Config;
use crate::network::listening::Listening;
use crate::network::reactor::Then;
use crate::network::tcp;
use crate::network::transport::{Detached, PlainSocket, Transport};
use crate::persistence::opening::Opening;
use crate::tenants::heaviness::{HEAVY_TIME, Heaviness};

/// Counts the readings of the monotonic time, and can let time pass with each.
struct TickingClock {
    simulated: Arc<dyn Clock>,
    readings: AtomicU64,
    tick_micros: AtomicU64,
    ticked_micros: AtomicU64,
}

impl Clock for TickingClock {
    fn now(&self) -> UnixMillis {
        self.simulated.now()
    }

    fn monotonic(&self) -> Duration {
        self.readings.fetch_add(1, Ordering::Relaxed);
        let tick = self.tick_micros.load(Ordering::Relaxed);
        let ticked = self.ticked_micros.fetch_add(tick, Ordering::Relaxed);
        self.simulated.monotonic() + Duration::from_micros(ticked)
    }
}

/// Two workers of one server.
struct Rig {
    tasks: LocalSet,
    workers: Vec<Rc<Worker>>,
    runtime: Runtime,
    machine: SimMachine,
    clock: Arc<TickingClock>,
    /// Both workers wait in it, if the thread has one.
    reactor: Option<Rc<Reactor>>,
}

impl Rig {
    fn new(settings: &[(&str, &str)]) -> Self {
        let machine = SimMachine::new(1);
        let config = Config::default();
        for (name, value) in [("engine", "memory:")].iter().chain(settings) {
            config.settings.set(name, value).unwrap();
        }
        let mut host = machine.host();
        let clock = Arc::new(TickingClock {
            simulated: Arc::clone(&host.env.clock),
            readings: 0.into(),
            tick_micros: 0.into(),
            ticked_micros: 0.into(),
        });
        host.env.clock = Arc::<TickingClock>::clone(&clock);
        let assembly = Assembly::new(&host, &config.settings, 2);
        let services = Services::new(assembly, &config, Listening::nowhere(2), Vec::new()).unwrap();
        services.open(Opening::default()).unwrap();
        machine.clock().advance(Duration::from_secs(1));
        let (placement, arrivals) = Placement::new(2);
        let placement = Arc::new(placement);
        let tasks = LocalSet::new();
        let mut workers = Vec::new();
        for (index, arrivals) in arrivals.into_iter().enumerate() {
            workers.push(Worker::new(&services, Arc::clone(&placement), index));
            tasks.spawn_local(adopt(arrivals, Rc::clone(&workers[index])));
            let worker = Rc::clone(&workers[index]);
            tasks.spawn_local(async move { worker.fair_share.admit_queued().await });
        }
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        let reactor = Reactor::current();
        // No round begins, so the reactor stays woken, and polls at the end of each.
        reactor.iter().for_each(|reactor| reactor.waker().wake());
        Self { tasks, workers, runtime, machine, clock, reactor }
    }

    /// A client that `worker` has accepted and answered. Its socket has little room.
    fn client(&self, worker: usize) -> Peer {
        let peer = self.connect(worker, |stream| Box::new(stream));
        self.check(&peer, "PING\r\n", "+PONG\r\n");
        peer
    }

    fn connect(&self, worker: usize, transport: fn(Peer) -> Box<dyn Detached>) -> Peer {
        let listener = StdListener::bind("127.0.0.1:0").unwrap();
        let peer = Peer::connect(listener.local_addr().unwrap()).unwrap();
        let stream = listener.accept().unwrap().0;
        SockRef::from(&stream).set_send_buffer_size(64 << 10).unwrap();
        for end in [&peer, &stream] {
            end.set_nonblocking(true).unwrap();
            end.set_nodelay(true).unwrap();
        }
        self.tasks.block_on(&self.runtime, async {
            let worker = &self.workers[worker];
            let ends = tcp::prepare(&stream, &worker.services.settings).unwrap();
            connect(transport(stream).attach().unwrap(), ends, worker);
        });
        peer
    }

    /// Runs the tasks without ending the round.
    fn run_tasks(&self) {
        self.tasks.block_on(&self.runtime, async {
            for _ in 0..3 {
                if let Some(reactor) = &self.reactor {
                    reactor.run(std::iter::empty(), &mut [], Then::Poll);
                }
                yield_now().await;
            }
        });
    }

    /// Lets `worker` sleep, and then run a round that takes `time`.
    fn round(&self, worker: usize, sleep: Duration, time: Duration) {
        let worker = &self.workers[worker];
        let mut meter = LoadMeter::new(worker.services.monotonic());
        self.machine.clock().advance(sleep);
        worker.run_round(&mut meter, || self.machine.clock().advance(time));
    }

    fn step(&self) {
        self.run_tasks();
        (0..2).for_each(|worker| self.round(worker, Duration::ZERO, Duration::ZERO));
    }

    /// Sends `input`, and runs the workers until the reply has arrived.
    #[track_caller]
    fn check(&self, mut peer: &Peer, input: &str, reply: &str) {
        send(peer, input);
        let mut got = Vec::new();
        for _ in 0..100_000 {
            self.step();
            self.workers[0].services.host.settle();
            let _ = peer.read_to_end(&mut got);
            if got.len() >= reply.len() {
                break;
            }
        }
        assert!(got.starts_with(reply.as_bytes()), "got {:.200}", String::from_utf8_lossy(&got));
    }

    /// Keeps a client busy. Returns the worker that ran its last request.
    fn worker_of_busy(&self, peer: &Peer) -> usize {
        (0..20).for_each(|_| self.check(peer, "PING\r\n", "+PONG\r\n"));
        let before = self.workers[1].stats().commands.get();
        self.check(peer, "PING\r\n", "+PONG\r\n");
        (self.workers[1].stats().commands.get() - before) as usize
    }
}

fn send(mut peer: &Peer, input: &str) {
    peer.write_all(input.as_bytes()).unwrap();
}

/// Runs a test with two clients of the serving worker, without io_uring, with a ring for groups,
/// and with a reactor.
fn with_each_io(test: impl Fn(&Rig, &[Peer; 2])) {
    for has_ring in [false, true] {
        let rig = Rig::new(&[]);
        if has_ring && or_skip("a ring for sockets", rig.workers[1].socket_ring.enable()).is_none()
        {
            continue;
        }
        test(&rig, &[rig.client(1), rig.client(1)]);
    }
    if let Some(_reactor) = or_skip("a reactor", Reactor::open()) {
        let rig = Rig::new(&[]);
        test(&rig, &[rig.client(1), rig.client(1)]);
    }
}

#[test]
fn busy_connections_gather_spread_after_a_block_and_gather_again() {
    let rig = Rig::new(&[]);
    let peers = [0, 0, 1, 1].map(|worker| rig.client(worker));
    let places = || peers.each_ref().map(|peer| rig.worker_of_busy(peer));
    assert_eq!(places(), [1, 1, 1, 1]);
    rig.round(1, 10 * WINDOW, WINDOW);
    assert_eq!(places(), [1, 0, 1, 0]);
    rig.round(1, Duration::from_secs(60), Duration::ZERO);
    assert_eq!(places(), [1, 1, 1, 1]);
    drop(peers);
    (0..10).for_each(|_| rig.step());
    assert!(rig.workers[0].services.clients.table.all().is_empty());
}

#[test]
fn no_connection_moves_to_a_blocked_worker() {
    let rig = Rig::new(&[]);
    let placement = &rig.workers[0].placement;
    let tenant = Heaviness::default();
    let mut seat = Seat::Number(0);
    placement.begin_round(1, Duration::ZERO);
    assert_eq!(placement.destination(&mut seat, &tenant, 0, WINDOW), None);
    placement.end_round(1);
    assert_eq!(placement.destination(&mut seat, &tenant, 0, WINDOW), Some(1));
}

#[test]
fn light_tenants_get_the_express_worker_while_one_is_heavy_and_as_far_as_it_has_room() {
    const EXPRESS: usize = 1;
    const MOVES: usize = express::MOVES_PER_WINDOW as usize;
    let (placement, _arrivals) = Placement::new(1);
    let [heavy, light] = [(); 2].map(|()| Heaviness::default());
    let moves = |tenant, from, now| {
        let moved = |_| placement.destination(&mut Seat::Number(0), tenant, from, now);
        (0..100).filter_map(moved).inspect(|there| assert_ne!(*there, from)).count()
    };
    let report = |busy| placement.report(EXPRESS, WINDOW, Load { busy, ..Load::default() });
    assert_eq!(moves(&light, 0, WINDOW), 0);
    placement.express.note_heavy(&heavy, WINDOW);
    assert_eq!([moves(&heavy, 0, WINDOW), moves(&heavy, EXPRESS, WINDOW)], [0, 100]);
    assert_eq!([moves(&light, 0, WINDOW), moves(&light, EXPRESS, WINDOW)], [MOVES, 0]);
    for (busy, coming, going) in [(0.1, MOVES, 0), (0.5, 0, 0), (0.9, 0, MOVES)] {
        report(busy);
        assert_eq!([moves(&light, 0, WINDOW), moves(&light, EXPRESS, WINDOW)], [coming, going]);
    }
    assert_eq!(moves(&light, EXPRESS, WINDOW + HEAVY_TIME), 100);
}

#[test]
fn protocol_subscription_transaction_and_partial_request_survive_a_move() {
    move_with_state();
    if let Some(_reactor) = or_skip("a reactor", Reactor::open()) {
        move_with_state();
    }
}

fn move_with_state() {
    let rig = Rig::new(&[]);
    let peer = rig.client(0);
    let publisher = rig.client(0);
    rig.check(&peer, "HELLO 3\r\nSUBSCRIBE c\r\nMULTI\r\n*2\r\n$3\r\nGE", "%7");
    for _ in 0..30 {
        rig.check(&peer, "T\r\n$1\r\nk\r\n*2\r\n$3\r\nGE", "+QUEUED\r\n");
    }
    let reply = format!("+QUEUED\r\n*31\r\n{}", "_\r\n".repeat(31));
    rig.check(&peer, "T\r\n$1\r\nk\r\nEXEC\r\n", &reply);
    assert!(rig.workers[1].stats().commands.get() > 0);
    rig.check(&publisher, "PUBLISH c m\r\n", ":1\r\n");
    rig.check(&peer, "", ">3\r\n$7\r\nmessage\r\n");
}

#[test]
fn ready_sockets_are_read_before_any_request_runs() {
    with_each_io(|rig, [killer, killed]| {
        send(killer, "CLIENT KILL ID 2\r\n");
        send(killed, "SET k v\r\n");
        rig.check(killer, "", ":1\r\n");
        // Closing a socket with unread bytes would reset the connection.
        assert_eq!(killed.peek(&mut [0]).unwrap(), 0);
        rig.check(killer, "GET k\r\n", "$-1\r\n");
    });
}

#[test]
fn replies_leave_at_the_end_of_the_round() {
    with_each_io(|rig, peers| {
        let stats = rig.workers[1].stats();
        stats.reset();
        send(&peers[0], "ECHO a\r\n");
        send(&peers[1], "ECHO b\r\n");
        rig.run_tasks();
        assert_eq!((stats.commands.get(), stats.writes.get()), (2, 0));
        rig.round(1, Duration::ZERO, Duration::ZERO);
        assert_eq!(stats.writes.get(), 2);
        rig.check(&peers[0], "", "$1\r\na\r\n");
        rig.check(&peers[1], "", "$1\r\nb\r\n");
    });
}

#[test]
fn the_reply_to_a_lone_client_leaves_with_the_sleep_of_the_reactor() {
    let Some(reactor) = or_skip("a reactor", Reactor::open()) else { return };
    let rig = Rig::new(&[]);
    let mut peer = rig.client(1);
    let worker = &rig.workers[1];
    send(&peer, "PING\r\n");
    rig.run_tasks();
    reactor.begin_round();
    rig.round(1, Duration::ZERO, Duration::ZERO);
    assert_eq!(peer.peek(&mut [0]).unwrap_err().kind(), io::ErrorKind::WouldBlock);
    send(&peer, "PING\r\n");
    worker.outgoing.sleep(worker.stats());
    assert_eq!(peer.read(&mut [0; 16]).unwrap(), 7);
}

#[test]
fn a_connection_that_is_cut_with_a_queued_reply_closes_before_the_sleep() {
    let Some(_reactor) = or_skip("a reactor", Reactor::open()) else { return };
    let rig = Rig::new(&[]);
    let mut peer = rig.client(1);
    send(&peer, "PING\r\n");
    rig.run_tasks();
    rig.workers[1].services.clients.table.for_each_of(1, |client| client.end(Ending::Cut));
    rig.run_tasks();
    assert_eq!(peer.read_to_end(&mut Vec::new()).unwrap(), 7);
}

#[test]
fn a_reply_waits_neither_for_a_long_round_nor_behind_a_later_reply() {
    with_each_io(|rig, peers| {
        send(&peers[0], "PING\r\n");
        rig.run_tasks();
        rig.machine.clock().advance(Duration::from_millis(1));
        send(&peers[1], "PING\r\n");
        rig.run_tasks();
        assert_eq!(peers[0].peek(&mut [0; 16]).unwrap(), 7);
        send(&peers[0], "ECHO a\r\n");
        rig.run_tasks();
        rig.check(&peers[0], "QUIT\r\n", "+PONG\r\n$1\r\na\r\n+OK\r\n");
    });
}

#[test]
fn a_pipeline_outlasts_its_turn_only_briefly_and_for_its_last_requests() {
    let finished = "$1\r\nv\r\n";
    let interrupted = "$-1\r\n";
    for (reads, micros_each, seen) in
        [(15, 15, finished), (15, 50, interrupted), (40, 7, interrupted)]
    {
        let rig = Rig::new(&[("engine", "hybridlog:?memory=16MiB&page=64KiB")]);
        let [busy, other] = [rig.client(1), rig.client(1)];
        rig.clock.tick_micros.store(micros_each, Ordering::Relaxed);
        let mut pipeline = "*2\r\n$8\r\nBITCOUNT\r\n$1\r\nh\r\n".repeat(reads);
        pipeline += "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n";
        send(&busy, &pipeline);
        rig.check(&other, "GET k\r\n", seen);
    }
}

#[test]
fn a_script_reads_the_clock_for_few_of_its_quick_commands_but_counts_all() {
    let rig = Rig::new(&[]);
    let peer = rig.client(1);
    let script = "EVAL \"for i = 1, 1000 do redis.call('incr', 'n') end return 7\" 0\r\n";
    rig.clock.tick_micros.store(1, Ordering::Relaxed);
    rig.clock.readings.store(0, Ordering::Relaxed);
    rig.check(&peer, script, ":7\r\n");
    let readings = rig.clock.readings.load(Ordering::Relaxed);
    assert!(readings < 500, "{readings}");

    rig.clock.tick_micros.store(0, Ordering::Relaxed);
    let stats = rig.workers[1].stats();
    let mut commands =
        (0..rig.workers[1].services.registry.entries().len()).map(|it| stats.of(it as u16));
    let increments = commands.find(|it| it.calls.get() == 1000).unwrap();
    assert_eq!(increments.nanos.get(), 1000 * 1000);

    let log_all = "CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 1000\r\n";
    rig.check(&peer, log_all, "+OK\r\n");
    rig.check(&peer, script, ":7\r\n");
    rig.check(&peer, "SLOWLOG LEN\r\n", ":1000\r\n");
}

#[test]
fn what_a_full_socket_does_not_accept_is_sent_later() {
    with_each_io(|rig, peers| {
        let stats = rig.workers[1].stats();
        let mut replies = String::new();
        stats.reset();
        while stats.output_bytes.get() == 2 * replies.len() as u64 {
            let text = format!("{:04000}", replies.len());
            let request = format!("*2\r\n$4\r\nECHO\r\n$4000\r\n{text}\r\n");
            peers.iter().for_each(|peer| send(peer, &request));
            replies += &format!("$4000\r\n{text}\r\n");
            rig.step();
        }
        peers.iter().for_each(|peer| rig.check(peer, "", &replies));
    });
}

#[test]
fn a_write_whose_sync_fails_is_not_acknowledged_with_the_round() {
    let rig = Rig::new(&[("engine", "lsm:/data"), ("appendfsync", "always")]);
    let peers = [rig.client(1), rig.client(1)];
    rig.machine.set_faults(FaultPlan::new().on(OpKind::Sync, "", FaultKind::Error, u64::MAX));
    peers.iter().for_each(|peer| send(peer, "SET k v\r\n"));
    peers.iter().for_each(|peer| rig.check(peer, "", "-MISCONF"));
}

/// A transport whose bytes differ from those of its socket, as with encryption: the cases of
/// letters are swapped on the wire.
struct Swapped<S>(S);

fn swap_cases(bytes: &mut [u8]) {
    bytes.iter_mut().filter(|byte| byte.is_ascii_alphabetic()).for_each(|byte| *byte ^= 0x20);
}

impl AsyncRead for Swapped<TcpStream> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let start = buffer.filled().len();
        ready!(Pin::new(&mut self.0).poll_read(cx, buffer))?;
        swap_cases(&mut buffer.filled_mut()[start..]);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Swapped<TcpStream> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let mut bytes = bytes.to_vec();
        swap_cases(&mut bytes);
        Pin::new(&mut self.0).poll_write(cx, &bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

impl Transport for Swapped<TcpStream> {
    fn poll_read_ready(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.poll_read_ready(cx)
    }

    fn plain(&self) -> Option<&(dyn PlainSocket + 'static)> {
        None
    }

    fn detach(self: Box<Self>) -> io::Result<Box<dyn Detached>> {
        Ok(Box::new(Swapped(self.0.into_std()?)))
    }
}

impl Detached for Swapped<Peer> {
    fn attach(self: Box<Self>) -> io::Result<Box<dyn Transport>> {
        Ok(Box::new(Swapped(TcpStream::from_std(self.0)?)))
    }
}

#[test]
fn all_bytes_pass_through_another_transport_also_after_a_move() {
    with_each_io(|rig, [plain, _]| {
        let swapped = rig.connect(0, |stream| Box::new(Swapped(stream)));
        rig.check(plain, "SET key value\r\n", "+OK\r\n");
        for _ in 0..30 {
            send(plain, "PING\r\n");
            rig.check(&swapped, "get KEY\r\n", "$5\r\nVALUE\r\n");
            rig.check(plain, "", "+PONG\r\n");
        }
        let before = rig.workers[1].stats().commands.get();
        rig.check(&swapped, "ping\r\n", "+pong\r\n");
        assert_eq!(rig.workers[1].stats().commands.get(), before + 1);
    });
}
