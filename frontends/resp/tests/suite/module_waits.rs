//! The handler of a module makes its client wait: for keys, or for work on another thread.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use ferrokit_server::module::Arity::Exactly;
use ferrokit_server::module::{Access, Call, Flags, Keys, Module, Outcome, Refusal};
use ferrokit_server::{Config, Server};
use ferrokit_storage::sim::SimMachine;
use tokio::sync::oneshot;

use crate::support::{Client, elapsed, info_field, request, until};

const UNBLOCKED: &str = "-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n";

/// A server, and the test's end of the service that its command FETCH asks.
struct Fixture {
    server: Server,
    questions: Receiver<oneshot::Sender<&'static str>>,
}

/// `TAKE key millis` removes a string, and waits until there is one. It also counts its runs.
async fn take(call: &mut Call<'_>) -> Outcome {
    let runs = call.take_resumed::<i64>().unwrap_or(0) + 1;
    let millis = call.args.integer(2)?.unsigned_abs();
    let mut value = None;
    call.db.get(call.args.at(1), |text| value = Some(text.to_vec())).await?;
    if let Some(value) = value {
        call.db.delete(&[call.args.at(1)]).await?;
        call.reply.bulk(&value);
    } else if call.may_wait {
        call.wait_for_keys((millis > 0).then_some(Duration::from_millis(millis)), runs);
    } else {
        call.reply.integer(runs.min(2));
    }
    Ok(())
}

/// `WRONG key mistake` waits although it must not.
async fn wrong(call: &mut Call<'_>) -> Outcome {
    if call.args.is(2, "write") {
        call.db.set(call.args.at(1), b"lost", None).await?;
    } else if call.args.is(2, "reply") {
        call.reply.ok();
    }
    if call.args.is(2, "keys") {
        call.wait_for_keys(None, ())
    } else {
        call.wait_for(async {})
    }
    Ok(())
}

fn start() -> Fixture {
    let (ask, questions) = channel();
    // `FETCH key` sets a key to the answer of the service.
    let fetch = async move |call: &mut Call<'_>| {
        if let Some(answer) = call.take_resumed::<&str>() {
            call.db.set(call.args.at(1), answer.as_bytes(), None).await?;
            call.reply.ok();
        } else if call.may_wait {
            let (question, answer) = oneshot::channel::<&str>();
            ask.send(question).unwrap();
            call.wait_for(async { answer.await.unwrap_or("no answer") });
        } else {
            return Err(Refusal::text("ERR cannot wait"));
        }
        Ok(())
    };
    let mut module = Module::new("waits", 1);
    module.command("fetch", Exactly(2), fetch);
    module.command("wrong", Exactly(3), wrong);
    module.command("take", Exactly(3), take).flags(Flags::BLOCKING);
    for (declaration, _) in &mut module.commands {
        declaration.flags(Flags::WRITE).keys(Keys::at(1, Access::TAKEN)).summary("Waits.");
    }
    let mut config = Config::default();
    for (name, value) in [("port", "0"), ("engine", "memory:"), ("workers", "1")] {
        config.set(name, value).unwrap();
    }
    let host = SimMachine::new(1).threaded_host();
    Fixture { server: Server::start_with_modules(&host, &config, vec![module]).unwrap(), questions }
}

impl Fixture {
    fn client(&self) -> Client {
        Client::connect(self.server.port())
    }

    fn await_blocked(&self, count: usize) {
        let mut client = self.client();
        until("the clients wait", || {
            info_field(&mut client, "blocked_clients") == count.to_string()
        });
    }

    /// A client that waits in a request, and its id.
    fn waiting(&self, request: &str, blocked_clients: usize) -> (Client, i64) {
        let mut client = self.client();
        let id = client.ask("CLIENT ID").integer();
        client.send(format!("{request}\r\nPING\r\n").as_bytes());
        self.await_blocked(blocked_clients);
        (client, id)
    }
}

#[test]
fn slow_work_holds_no_lock_and_the_handler_gets_its_result() {
    let fixture = start();
    let (mut client, _) = fixture.waiting("FETCH k", 1);
    let mut other = fixture.client();
    other.check("SET k other", "+OK\r\n");
    other.check("FLUSHALL", "+OK\r\n");
    fixture.questions.recv().unwrap().send("answer").unwrap();
    client.expect(b"+OK\r\n+PONG\r\n");
    other.check("GET k", "$6\r\nanswer\r\n");
    assert!(other.ask("INFO commandstats").text().contains("cmdstat_fetch:calls=1,"));
    fixture.await_blocked(0);
}

#[test]
fn a_handler_is_not_resumed_during_a_pause_or_without_its_permission() {
    let fixture = start();
    let (mut client, _) = fixture.waiting("FETCH k", 1);
    let mut other = fixture.client();
    other.check("CLIENT PAUSE 100000 WRITE", "+OK\r\n");
    fixture.questions.recv().unwrap().send("answer").unwrap();
    for _ in 0..20 {
        other.check("EXISTS k", ":0\r\n");
    }
    other.check("CLIENT UNPAUSE", "+OK\r\n");
    client.expect(b"+OK\r\n+PONG\r\n");

    let (mut client, _) = fixture.waiting("FETCH k", 1);
    other.check("ACL SETUSER default -fetch", "+OK\r\n");
    fixture.questions.recv().unwrap().send("forbidden").unwrap();
    client.expect(b"-NOPERM User default has no permissions to run the 'fetch' command\r\n");
}

#[test]
fn slow_work_is_dropped_when_nobody_waits_for_it() {
    let fixture = start();
    let mut other = fixture.client();
    let await_drop = |questions: &Receiver<oneshot::Sender<&str>>| {
        let question = questions.recv().unwrap();
        until("the work is dropped", || question.is_closed());
    };
    drop(fixture.waiting("FETCH k", 1));
    await_drop(&fixture.questions);
    fixture.await_blocked(0);

    let (mut client, id) = fixture.waiting("FETCH k", 1);
    other.check(&format!("CLIENT UNBLOCK {id}"), ":1\r\n");
    client.expect(format!("{UNBLOCKED}+PONG\r\n").as_bytes());
    await_drop(&fixture.questions);

    let (mut client, _) = fixture.waiting("FETCH k", 1);
    fixture.server.shutdown().unwrap();
    await_drop(&fixture.questions);
    client.expect_end();
}

#[test]
fn waiters_for_a_key_are_served_in_order_before_the_next_command_of_the_writer() {
    let fixture = start();
    let (mut first, _) = fixture.waiting("TAKE k 0", 1);
    let gone = fixture.waiting("TAKE k 0", 2);
    let (mut last, _) = fixture.waiting("TAKE k 0", 3);
    drop(gone);
    fixture.await_blocked(2);
    let mut writer = fixture.client();
    writer.send(b"SET k a\r\nEXISTS k\r\nSET k b\r\nEXISTS k\r\n");
    writer.expect(b"+OK\r\n:0\r\n+OK\r\n:0\r\n");
    first.expect(b"$1\r\na\r\n+PONG\r\n");
    last.expect(b"$1\r\nb\r\n+PONG\r\n");
}

#[test]
fn the_handler_answers_when_its_time_is_over_or_it_is_unblocked() {
    let fixture = start();
    let mut other = fixture.client();
    let took = elapsed(|| other.check("TAKE k 30", ":2\r\n"));
    assert!(took >= Duration::from_millis(30), "{took:?}");
    for (how, reply) in [("TIMEOUT", ":2\r\n"), ("ERROR", UNBLOCKED)] {
        let (mut client, id) = fixture.waiting("TAKE k 0", 1);
        other.check(&format!("CLIENT UNBLOCK {id} {how}"), ":1\r\n");
        client.expect(format!("{reply}+PONG\r\n").as_bytes());
    }
    other.send(b"CLIENT REPLY SKIP\r\nTAKE k 1\r\nPING\r\n");
    other.expect(b"+PONG\r\n");
}

#[test]
fn no_handler_waits_in_a_transaction_or_after_a_write_or_a_reply() {
    let fixture = start();
    let mut client = fixture.client();
    client.send(b"MULTI\r\nTAKE k 0\r\nFETCH k\r\nWRONG k now\r\nEXEC\r\n");
    client.expect(b"+OK\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n*3\r\n:1\r\n-ERR cannot wait\r\n");
    client.expect(b"-ERR the handler of 'wrong' waited where it may not\r\n");
    client.send(&request(&["EVAL", "return redis.call('take', 'k', 0)", "0"]));
    client.expect(b":1\r\n");
    for mistake in ["write", "reply"] {
        let error = "-ERR the handler of 'wrong' waited after it had written data or a reply\r\n";
        client.check(&format!("WRONG k {mistake}"), error);
    }
    let error = "-ERR the handler of 'wrong' waited for keys without Flags::BLOCKING\r\n";
    client.check("WRONG k keys", error);
    client.check("EXISTS k", ":0\r\n");
}
