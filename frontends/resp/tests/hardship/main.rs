//! Hardship: a server that is killed, whose device fills up and is given room again, and whose clock
//! jumps, while clients write to it. Each client keeps a model of what was acknowledged. Nothing of
//! it may be lost, nothing may be applied twice, and no refused write may take effect later.
//!
//! # Environment
//! - `FERROKIT_HARDSHIP_SECONDS`: how long the engines are tried, side by side (2, or 8 if thorough).
//! - `FERROKIT_HARDSHIP_ENGINES`: engine URLs between spaces, `{}` standing for a directory.
//! - `FERROKIT_SEED`: repeats the choices of a run.
//!
//! The device is a small file system in memory, which only root can mount. Without it no device
//! fills up, and the test says so.

#![expect(clippy::unwrap_used, reason = "a test")]

mod client;
mod device;
mod model;
mod server;
mod steady;
mod wire;

use std::path::PathBuf;
use std::sync::RwLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use ferrokit_engine::{Env, block_on};
use ferrokit_testing::{Deadline, effort, seed, variable};

use crate::client::Client;
use crate::device::Device;
use crate::server::ServerProcess;
use crate::wire::{Connection, Reply};

const CLIENTS: u64 = 3;
const HOUR_MS: i64 = 3_600_000;
/// The default sizes, and sizes with which the data outgrow the memory.
const ENGINES: &str = "hybridlog:{} \
     hybridlog:{}?memory=16MiB&page=256KiB&segment=4MiB&log_segment=4MiB&checkpoint=16MiB \
     lsm:{}?memory=32MiB";

/// What the clients and the disturbances share.
struct World {
    env: Env,
    /// Where the server runs.
    directory: PathBuf,
    /// Changes at each restart.
    port: AtomicU64,
    /// The device has no room, or had none a moment ago: writes may be refused.
    is_full: AtomicBool,
    /// Space is taken as soon as the store frees it, that of its reserve too: even deletes may be
    /// refused.
    is_starved: AtomicBool,
    is_over: AtomicBool,
    /// Held for reading by a client during an exchange, for writing while the clock jumps.
    clock: RwLock<ServerClock>,
}

/// The clock of the server.
#[derive(Default)]
struct ServerClock {
    /// What it is ahead of this machine's clock.
    ahead_ms: i64,
    /// The time it showed before each of its jumps.
    peaks_ms: Vec<i64>,
}

impl World {
    fn new(directory: PathBuf) -> Self {
        Self {
            env: Env::system(),
            directory,
            port: AtomicU64::new(0),
            is_full: AtomicBool::new(false),
            is_starved: AtomicBool::new(false),
            is_over: AtomicBool::new(false),
            clock: RwLock::default(),
        }
    }

    fn now_ms(&self) -> i64 {
        i64::try_from(self.env.clock.now().0).unwrap()
    }

    fn sleep_ms(&self, millis: u64) {
        block_on(self.env.timer.sleep(Duration::from_millis(millis)));
    }

    fn connect(&self) -> std::io::Result<Connection> {
        Connection::open(u16::try_from(self.port.load(Ordering::SeqCst)).unwrap())
    }
}

/// Ends the clients even if a disturbance fails.
struct End<'w>(&'w World);

impl Drop for End<'_> {
    fn drop(&mut self) {
        self.0.is_over.store(true, Ordering::SeqCst);
    }
}

/// Random numbers that a seed repeats (SplitMix64).
pub(crate) struct Random(u64);

impl Random {
    pub(crate) fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        mixed ^ (mixed >> 31)
    }

    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        self.next() % bound
    }
}

/// Runs as the server when the environment says so; [`ServerProcess`] starts this program again.
#[test]
fn serves_if_it_is_the_server() {
    server::serve_if_asked();
}

#[test]
fn acknowledged_writes_survive_kills_full_devices_and_clock_jumps() {
    let duration =
        Duration::from_secs(variable("FERROKIT_HARDSHIP_SECONDS").unwrap_or(effort(2, 8)));
    let engines = variable("FERROKIT_HARDSHIP_ENGINES").unwrap_or_else(|| ENGINES.to_owned());
    std::thread::scope(|scope| {
        for (engine, seed) in engines.split_whitespace().zip(seed()..) {
            let thread = std::thread::Builder::new().name(engine.to_owned());
            thread.spawn_scoped(scope, move || endure(engine, duration, seed)).unwrap();
        }
    });
}

fn endure(engine: &str, duration: Duration, seed: u64) {
    let device = Device::mount(seed);
    let engine = engine.replace("{}", &device.data_directory());
    let world = World::new(device.directory().to_owned());
    let mut server = ServerProcess::start(&world, &engine);
    let mut random = Random(seed);
    let mut counts = Counts::default();
    let until = world.env.clock.monotonic() + duration;
    std::thread::scope(|scope| {
        let clients: Vec<_> = (0..CLIENTS)
            .map(|number| {
                let world = &world;
                let seed = random.next();
                scope.spawn(move || Client::new(world, number, seed).run())
            })
            .collect();
        let end = End(&world);
        while world.env.clock.monotonic() < until && clients.iter().all(|it| !it.is_finished()) {
            world.sleep_ms(200 + random.below(1500));
            disturb(&world, &device, &mut server, &engine, &mut random, &mut counts);
        }
        drop(end);
        let written: u64 = clients.into_iter().map(|it| it.join().unwrap()).sum();
        println!("{engine}: {written} writes acknowledged; {counts:?}");
        assert!(written > 0, "nothing was written");
    });
}

#[derive(Debug, Default)]
struct Counts {
    kills: u32,
    stops: u32,
    full: u32,
    jumps: u32,
    rewrites: u32,
}

fn disturb(
    world: &World,
    device: &Device,
    server: &mut ServerProcess,
    engine: &str,
    random: &mut Random,
    counts: &mut Counts,
) {
    match random.below(10) {
        0..4 => {
            counts.kills += 1;
            server.kill();
            *server = ServerProcess::start(world, engine);
        }
        4 => {
            counts.stops += 1;
            server.stop();
            *server = ServerProcess::start(world, engine);
        }
        5 | 6 if device.is_real() => {
            counts.full += 1;
            world.is_full.store(true, Ordering::SeqCst);
            let is_starved = random.below(2) == 0;
            world.is_starved.store(is_starved, Ordering::SeqCst);
            device.fill();
            for _ in 0..50 + random.below(200) {
                world.sleep_ms(10);
                if is_starved {
                    device.fill();
                }
            }
            if random.below(2) == 0 {
                server.kill();
                *server = ServerProcess::start(world, engine);
                world.sleep_ms(500);
            }
            device.make_room();
            expect_writes(world);
            world.is_full.store(false, Ordering::SeqCst);
            world.is_starved.store(false, Ordering::SeqCst);
        }
        5..9 => {
            counts.jumps += 1;
            let ahead_ms = [0, 0, HOUR_MS, -HOUR_MS, 5000, -5000][random.below(6) as usize];
            let mut clock = world.clock.write().unwrap();
            let now_ms = world.now_ms() + clock.ahead_ms;
            clock.peaks_ms.push(now_ms);
            clock.ahead_ms = ahead_ms;
            server.set_clock(ahead_ms);
        }
        _ => {
            counts.rewrites += 1;
            if let Ok(mut connection) = world.connect() {
                // It may be refused: another one is under way.
                let _ = connection.ask(&["BGREWRITEAOF"]);
            }
        }
    }
}

/// The device has room: writes are accepted soon.
fn expect_writes(world: &World) {
    let probe =
        || world.connect().and_then(|mut connection| connection.ask(&["SET", "probe", "1"]));
    let is_accepted =
        Deadline::start().wait(&mut || matches!(probe(), Ok(Reply::Text(text)) if text == "OK"));
    assert!(is_accepted, "the device has room, but a write is answered {:?}", probe());
}
