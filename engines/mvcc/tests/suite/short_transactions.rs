//! Short transactions of several threads in a chosen order. Nothing else uses the resolver between
//! their steps, so their views and versions stay in the backlog as long as they can.

use std::sync::mpsc;

use ferrokit_engine::*;
use ferrokit_mvcc::{Mvcc, MvccOptions};

use crate::common::*;

enum Step {
    Begin,
    Read(u8),
    Write(u8, u64),
    Commit,
    Abort,
}

/// Runs each step that it receives. Answers with the value read, or with 1 for a commit that won.
fn serve(engine: &Mvcc, steps: &mpsc::Receiver<Step>, answers: &mpsc::Sender<u64>) {
    let mut open = None;
    for step in steps {
        let mut answer = 0;
        match step {
            Step::Begin => open = Some(begin(engine, Isolation::Serializable)),
            Step::Read(key) => {
                let value = get(&**open.as_ref().unwrap(), &[key]).unwrap();
                answer = u64::from_le_bytes(value.try_into().unwrap());
            }
            Step::Write(key, value) => {
                open.as_mut().unwrap().put(KS, &[key], &value.to_le_bytes(), None).unwrap();
            }
            Step::Commit => match commit(open.take().unwrap()) {
                Ok(()) => answer = 1,
                Err(error) => assert_eq!(error.kind(), ErrorKind::Conflict),
            },
            Step::Abort => open = None,
        }
        answers.send(answer).unwrap();
    }
}

/// What a transaction must see, and what it has done.
struct Expected {
    snapshot: Vec<u64>,
    read: Vec<u8>,
}

fn interleave(keys: u8, seed: u64) {
    let bench = over_memory(MvccOptions::default());
    let engine = &*bench.engine;
    (0..keys).for_each(|key| put(engine, &[key], &0_u64.to_le_bytes()));
    let mut state = seed;
    let mut draw = |below: u64| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 33) % below
    };
    std::thread::scope(|scope| {
        let threads = [(); 3].map(|()| {
            let (steps, of_thread) = mpsc::channel();
            let (to_test, answers) = mpsc::channel();
            scope.spawn(move || serve(engine, &of_thread, &to_test));
            (steps, answers)
        });
        let run = |thread: usize, step| {
            threads[thread].0.send(step).unwrap();
            threads[thread].1.recv().unwrap()
        };
        // Each value is the number of the step that wrote it.
        let mut current = vec![0; keys.into()];
        let mut open: [Option<Expected>; 3] = Default::default();
        for number in 1..1500 {
            // The last thread is slow, so the others fill their lanes beside its view.
            let thread = if draw(25) == 0 { 2 } else { (draw(6) / 5) as usize };
            let Some(expected) = &mut open[thread] else {
                run(thread, Step::Begin);
                open[thread] = Some(Expected { snapshot: current.clone(), read: Vec::new() });
                continue;
            };
            let is_changed =
                |key: &u8| current[usize::from(*key)] != expected.snapshot[usize::from(*key)];
            let changed: Vec<u8> = (0..keys).filter(is_changed).collect();
            let key = draw(keys.into()) as u8;
            let mut reads = vec![key];
            if draw(if thread == 2 { 1 } else { 8 }) == 0 {
                reads.extend(&changed);
            }
            for key in reads {
                assert_eq!(run(thread, Step::Read(key)), expected.snapshot[usize::from(key)]);
                expected.read.push(key);
            }
            match draw(8) {
                0 => continue,
                1 => _ = run(thread, Step::Abort),
                _ => {
                    run(thread, Step::Write(key, number));
                    let wins = !expected.read.iter().any(|key| changed.contains(key));
                    assert_eq!(run(thread, Step::Commit) == 1, wins, "step {number}");
                    if wins {
                        current[usize::from(key)] = number;
                    }
                }
            }
            open[thread] = None;
        }
    });
    assert_eq!(stat(engine, "mvcc_views_open"), 0);
    assert_eq!(stat(engine, "mvcc_versions_kept"), 0);
}

#[test]
fn each_sees_its_snapshot_and_conflicts_exactly_when_it_must() {
    for (keys, seed) in [(3, 1), (20, 2), (200, 3)] {
        interleave(keys, seed);
    }
}

#[test]
fn a_read_key_that_another_thread_has_written_is_a_conflict() {
    let bench = over_memory(MvccOptions::default());
    put(&bench.engine, b"a", b"0");
    put(&bench.engine, b"b", b"0");
    let write_skew = |written: &[u8]| {
        let mut transaction = begin(&bench.engine, Isolation::Serializable);
        assert_eq!([b"a", b"b"].map(|key| get(&*transaction, key).unwrap()), [b"0", b"0"]);
        transaction.put(KS, written, b"1", None).unwrap();
        transaction
    };
    // The first commit reserves timestamps, which would index the backlog.
    let mut first = begin(&bench.engine, Isolation::Serializable);
    first.put(KS, b"c", b"0", None).unwrap();
    commit(first).unwrap();
    let loser = write_skew(b"a");
    std::thread::scope(|scope| drop(scope.spawn(|| commit(write_skew(b"b")).unwrap())));
    expect_conflict(loser);
}
