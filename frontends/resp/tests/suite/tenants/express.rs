//! Beside a heavy tenant, the light ones have a worker of their own.

use std::sync::{Arc, Barrier};
use std::time::Duration;

use ferrokit_server::module::Arity::Exactly;
use ferrokit_server::module::{Call, Module};
use ferrokit_server::{Config, Server};
use ferrokit_storage::{Host, IoBackend};

use super::*;

fn work_hard(client: &mut Client) {
    ask(client, &["EVAL", "for i = 1, 5e6 do end", "0"]);
}

/// A server with one worker, a client of its heavy default tenant, and a light one that has moved.
fn beside_heavy() -> (ChildServer, Client, Client) {
    let server = ChildServer::start(&["--engine", "memory:", "--workers", "1"]);
    let mut operator = server.client();
    let mut light = add_tenant(&mut operator, "light", "");
    until("the light tenant has moved", || {
        work_hard(&mut operator);
        light.check("SET key value", OK);
        info_field(&mut operator, "express_commands") != "0"
    });
    (server, operator, light)
}

#[test]
fn a_command_that_never_pauses_does_not_hold_up_a_light_tenant() {
    let barrier = Arc::new(Barrier::new(2));
    let of_worker = Arc::clone(&barrier);
    let block = async move |call: &mut Call<'_>| {
        (0..2).for_each(|_| _ = of_worker.wait());
        call.reply.ok();
        Ok(())
    };
    let mut module = Module::new("blocking", 1);
    module.command("block", Exactly(1), block).summary("Blocks its thread.");
    let mut config = Config::default();
    for (name, value) in [("port", "0"), ("engine", "memory:"), ("workers", "1")] {
        config.set(name, value).unwrap();
    }
    let host = Host::system(IoBackend::Auto).unwrap();
    let server = Server::start_with_modules(&host, &config, vec![module]).unwrap();
    let mut operator = Client::connect(server.port());
    let mut light = add_tenant(&mut operator, "light", "");
    // On a busy machine, the light tenant can seem heavy for a while.
    until("the light tenant is answered while the worker is blocked", || {
        work_hard(&mut operator);
        operator.send(&request(&["BLOCK"]));
        barrier.wait();
        light.send(&request(&["PING"]));
        let patience = light.0.read_timeout().unwrap();
        light.0.set_read_timeout(Some(Duration::from_millis(50))).unwrap();
        let is_answered = light.0.peek(&mut [0]).is_ok();
        light.0.set_read_timeout(patience).unwrap();
        barrier.wait();
        operator.expect(OK.as_bytes());
        light.expect(b"+PONG\r\n");
        is_answered
    });
}

#[test]
fn the_express_worker_runs_scripts_is_counted_and_ends_with_the_server() {
    let (mut server, mut operator, mut light) = beside_heavy();
    let script = ["EVAL", "return redis.call('GET', KEYS[1])", "1", "key"];
    assert_eq!(ask(&mut light, &script).text(), "value");
    assert!(light.ask("INFO commandstats").text().contains("cmdstat_eval:calls=1,"));
    operator.send(&request(&["SHUTDOWN", "NOSAVE"]));
    light.expect_end();
    assert!(server.child.wait().unwrap().success());
}

#[test]
#[cfg(target_os = "linux")]
fn the_workers_have_short_time_slices_while_the_express_worker_is_in_use() {
    let (server, mut operator, mut light) = beside_heavy();
    let slice_of = |thread: &str| {
        let threads = std::fs::read_dir(format!("/proc/{}/task", server.child.id())).unwrap();
        let mut texts =
            threads.flat_map(|it| std::fs::read_to_string(it.unwrap().path().join("sched")));
        let text = texts.find(|text| text.starts_with(thread))?;
        let line = text.lines().find(|line| line.starts_with("se.slice"))?;
        line.rsplit(' ').next()?.parse::<u64>().ok()
    };
    let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap();
    let version: Vec<u32> = release.split(['.', '-']).map_while(|it| it.parse().ok()).collect();
    let usual = slice_of("ferrokit-server").filter(|_| version[..] >= [6, 12][..]);
    let Some(usual) = ferrokit_testing::or_skip(
        "time slices for each thread",
        usual.ok_or("this Linux has none"),
    ) else {
        return;
    };
    until("the slices are short", || {
        work_hard(&mut operator);
        light.check("PING", "+PONG\r\n");
        ["ferrokit-expres", "ferrokit-worker"].map(slice_of) == [Some(100_000), Some(200_000)]
    });
    until("the slices are as before", || slice_of("ferrokit-worker") == Some(usual));
}
