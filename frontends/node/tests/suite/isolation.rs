//! The workloads of the conformance suite, while the process is killed and the network fails.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use ferrokit_client::{Client, Txn};
use ferrokit_conformance::Rng;
use ferrokit_conformance::isolation::{Run, TransactStore, Workload};
use futures_util::future::join_all;
use tokio::runtime::Handle;

use crate::process::{Directory, Node, eventually};
use crate::relay::{Network, Relay};
use crate::support::{connect, rounds, seed};

/// Ends the workloads, also after a panic.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::SeqCst);
    }
}

#[tokio::test]
async fn histories_stay_strictly_serializable_and_no_commit_is_applied_twice() {
    let runtime = Handle::current();
    let seed = seed();
    tokio::task::spawn_blocking(move || run(&runtime, seed)).await.unwrap();
}

fn start(directory: &Directory) -> (Node<'_>, SocketAddr) {
    let node = directory.spawn(&mut directory.command("--threads 2 --transaction-age 1s"));
    let address = node.logged("ready to accept connections listen=").parse().unwrap();
    (node, address)
}

fn run(runtime: &Handle, seed: u64) {
    let directory = Directory::new();
    let stop = &AtomicBool::new(false);
    let mut rng = Rng::new(seed);
    let (mut node, mut address) = start(&directory);
    let relay = runtime.block_on(Relay::to(address));
    let client = &runtime.block_on(connect(relay.address, &|it| it.connections = 3)).unwrap();
    let store = &TransactStore::new(client.clone(), |task| runtime.block_on(task));
    let timestamp = || runtime.block_on(client.status()).unwrap().stats["mvcc_last_timestamp"];
    let await_commits = |count| {
        let first = timestamp();
        eventually(|| (timestamp() > first + count).then_some(()));
    };
    thread::scope(|scope| {
        let stopper = StopOnDrop(stop);
        let record = |it: &Workload| Run::new(*it, seed).commits(3).until(stop).record(store);
        let runs: Vec<_> = Workload::ALL.iter().map(|it| scope.spawn(move || record(it))).collect();
        let counter =
            scope.spawn(|| runtime.block_on(join_all([(); 3].map(|()| count(client, stop)))));
        for round in 0..rounds(6) {
            await_commits(80);
            relay.set([Network::LosesAnswers, Network::Slow, Network::Good][round % 3]);
            thread::sleep(Duration::from_millis(10 + rng.below(60) as u64));
            relay.cut(None);
            if round % 2 == 0 {
                node.process.0.kill().unwrap();
                assert_eq!(node.process.exit_code(), None);
                (node, address) = start(&directory);
            }
            relay.cut(Some(address));
        }
        await_commits(200);
        drop(stopper);
        for (workload, run) in Workload::ALL.iter().zip(runs) {
            let history = run.join().unwrap();
            println!("{workload:?}: {:?}", history.counts());
            history.check().unwrap();
            assert_eq!(history.counts().unknown, 0, "a resent commit finds its outcome");
        }
        let acknowledged: i64 = counter.join().unwrap().iter().sum();
        assert_eq!(
            runtime.block_on(client.get("count")).unwrap().unwrap()[..],
            acknowledged.to_le_bytes()
        );
    });
}

/// These commits read nothing, so only their ids keep them from being applied twice.
async fn count(client: &Client, stop: &AtomicBool) -> i64 {
    let mut count = 0;
    while !stop.load(Ordering::SeqCst) {
        client.run_transaction(|txn| async move { txn.add("count", 1).await }).await.unwrap();
        count += 1;
    }
    count
}
