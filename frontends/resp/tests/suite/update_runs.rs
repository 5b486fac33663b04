//! The INCRs and HSETs of a pipeline share their writes, and no client can tell.

use ferrokit_server::{Config, Server};
use ferrokit_storage::sim::{CrashMode, SimMachine};

use crate::support::{Client, TestServer, counter, on_each_engine_with_stopped_clock, pipeline};

const ENGINE: &str = "hybridlog:?memory=64MiB";

/// The command for each of 16 keys.
fn for_keys(form: &str) -> Vec<String> {
    (0..16).map(|number| form.replace("KEY", &format!("k{number}"))).collect()
}

#[test]
fn the_updates_of_a_pipeline_share_their_writes() {
    let server = TestServer::on(ENGINE);
    let mut client = server.client();
    for form in ["INCR KEY", "DECRBY KEY 2", "HSET KEY field value"] {
        client.ask("FLUSHALL");
        pipeline(&mut client, &for_keys(form));
        client.ask("CONFIG RESETSTAT");
        pipeline(&mut client, &for_keys(form));
        let counts = ["batched_commands", "batched_writes"].map(|it| counter(&mut client, it));
        assert_eq!(counts, [16, 1], "{form}");
        let name = form.split(' ').next().unwrap().to_lowercase();
        let statistics = client.ask("INFO commandstats");
        assert!(statistics.text().contains(&format!("cmdstat_{name}:calls=16,")), "{statistics:?}");
    }
}

#[test]
fn a_pipeline_of_updates_is_answered_as_its_single_commands_are() {
    let forms = [
        "INCR nKEY",
        "HSET hKEY fFIELD VALUE",
        "INCRBY nKEY NUMBER",
        "HSET hKEY fFIELD VALUE fFIELD 1 other 2",
        "DECRBY nKEY NUMBER",
        "PEXPIRE nKEY 99999",
        "HPEXPIRE hKEY 99999 FIELDS 1 fFIELD",
        "DECR nKEY",
        "INCR hKEY",
        "HSET nKEY fFIELD VALUE",
        "HSET hKEY odd",
    ];
    let fill = |step: usize| {
        let number = match step % 29 {
            0 => "text".into(),
            1 => i64::MAX.to_string(),
            2 => i64::MIN.to_string(),
            _ => (step * step).to_string(),
        };
        let value = step.to_string().repeat(if step.is_multiple_of(41) { 30 } else { 1 });
        let form = forms[step / 9 % forms.len()].replace("KEY", &(step % 7).to_string());
        let form = form.replace("fFIELD", &format!("f{}", step % 5));
        form.replace("NUMBER", &number).replace("VALUE", &value)
    };
    let reads = ["GET nKEY", "PTTL nKEY", "HMGET hKEY f0 f1 f2 f3 f4", "HPTTL hKEY FIELDS 1 f0"];
    let reads = reads.into_iter().chain(["OBJECT ENCODING nKEY", "OBJECT ENCODING hKEY"]);
    let for_each_key =
        |read: &'static str| (0..7).map(move |key| read.replace("KEY", &key.to_string()));
    let reads: Vec<_> = reads.flat_map(for_each_key).collect();
    on_each_engine_with_stopped_clock(|server| {
        let mut together = server.client();
        // A client that watches a key runs each command by itself.
        let mut single = server.client();
        single.ask("SELECT 1");
        single.ask("WATCH nothing");
        for first in (0..600).step_by(30) {
            let commands: Vec<_> = (first..first + 30).map(fill).chain(reads.clone()).collect();
            let replies = [&mut together, &mut single].map(|client| pipeline(client, &commands));
            for (index, command) in commands.iter().enumerate() {
                assert_eq!(replies[0][index], replies[1][index], "{command} from step {first}");
            }
        }
    });
}

#[test]
fn updates_in_a_run_have_their_events_and_touch_watches() {
    for (form, event) in [("INCR KEY", "incrby"), ("HSET KEY field value", "hset")] {
        let server = TestServer::on(ENGINE);
        let mut client = server.client();
        let mut subscriber = server.client();
        let mut watcher = server.client();
        pipeline(&mut client, &for_keys(form));
        watcher.ask("WATCH k5");
        pipeline(&mut client, &for_keys(form));
        assert_eq!(counter(&mut client, "batched_commands"), 16);
        watcher.ask("MULTI");
        watcher.check("EXEC", "*-1\r\n");
        client.ask("CONFIG SET notify-keyspace-events EA");
        subscriber.ask(&format!("SUBSCRIBE __keyevent@0__:{event}"));
        pipeline(&mut client, &for_keys(form));
        for key in for_keys("KEY") {
            assert_eq!(subscriber.read_value().array()[2].text(), key);
        }
    }
}

#[test]
fn the_answered_increments_of_several_clients_survive_the_loss_of_power() {
    let start = |machine: &SimMachine| {
        let mut config = Config::default();
        let engine = "hybridlog:/data?memory=16MiB";
        for (name, value) in [("port", "0"), ("engine", engine), ("appendfsync", "always")] {
            config.set(name, value).unwrap();
        }
        Server::start(&machine.threaded_host(), &config).unwrap()
    };
    let machine = SimMachine::new(11);
    let server = start(&machine);
    let port = server.port();
    let increment = || {
        let mut client = Client::connect(port);
        (0..25).for_each(|_| _ = pipeline(&mut client, &for_keys("INCR KEY")));
    };
    std::thread::scope(|scope| (0..4).for_each(|_| _ = scope.spawn(increment)));
    assert!(counter(&mut Client::connect(port), "batched_commands") > 0);
    let after = machine.crash(CrashMode::DropUnsynced);
    drop(server);
    let server = start(&after);
    let values = pipeline(&mut Client::connect(server.port()), &for_keys("GET KEY"));
    assert!(values.iter().all(|value| value.text() == "100"), "{values:?}");
}
