//! Deliveries to a webhook.

use serde_json::json;

use super::receiver::Receiver;
use super::{add, await_error, await_property, drained, order, property};
use crate::support::{Directory, TestServer, elapsed};

fn server_for(receiver: &Receiver, rest: &str) -> TestServer {
    let sink = receiver.declaration(rest);
    TestServer::with("memory:", |config| _ = config.set("pipeline-sinks", &sink).unwrap())
}

#[test]
fn a_message_has_an_id_and_every_byte_of_its_entry() {
    let receiver = Receiver::start();
    let server = server_for(&receiver, "%3Fa=1&b=2");
    let client = &mut server.client();
    let fields = r"'text','\'\195\169\n','bytes','\255\0','text','again','\254','name'";
    order(client, &format!("EVAL redis.call('XADD','in','1-2',{fields}) 0"));
    order(client, "PIPELINE.CREATE p FROM in TO SINK hook");
    await_property(client, "delivered", "1");
    let id = receiver.state().requests[0].messages[0]["id"].clone();
    let parts = Vec::from_iter(id.as_str().unwrap().split('/'));
    assert!(matches!(parts[..], ["p", origin, "1-2"] if origin.len() == 16), "{id}");
    let expected = json!({
        "id": id,
        "fields": { "text": "'é\n", "bytes": { "base64": "/wA=" } },
        "other_fields": [["text", "again"], [{ "base64": "/g==" }, "name"]],
    });
    let state = receiver.state();
    assert_eq!(state.requests[0].messages, [expected]);
    assert_eq!(state.requests[0].target, "/events?a=1&b=2");
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the server reads a real file")]
fn a_failed_batch_is_sent_again_with_the_current_credentials() {
    let receiver = Receiver::start();
    let directory = Directory::new();
    std::fs::create_dir_all(directory.path()).unwrap();
    let path = format!("{}/headers", directory.path());
    std::fs::write(&path, "Authorization: Bearer old\n").unwrap();
    let server = server_for(&receiver, &format!("?headers_file={path}"));
    std::fs::write(&path, "Authorization: Bearer new\n").unwrap();
    receiver.state().statuses.extend([503, 401, 307, 429]);
    let client = &mut server.client();
    add(client, "in", 1..=9);
    let time = elapsed(|| {
        order(client, "PIPELINE.CREATE p FROM in TO SINK hook BATCH 4 BACKOFF 5 DEADLETTER dead");
        await_property(client, "delivered", "9");
    });
    assert!(time.as_secs() >= 1, "the answer 429 has asked for a second");
    assert_eq!(receiver.accepted(), Vec::from_iter((1..=9).map(|it| it.to_string())));
    assert_eq!([property(client, "retries"), property(client, "state")], ["3", "running"]);
    let requests = &receiver.state().requests;
    let sizes: Vec<_> = requests.iter().map(|request| request.messages.len()).collect();
    assert_eq!(sizes, [4, 2, 1, 1, 1, 2, 4, 2]);
    assert!(requests.iter().all(|request| request.target == "/events"));
    assert_eq!(requests[0].messages[0], requests[4].messages[0]);
    assert_eq!(requests[0].headers["authorization"], "Bearer new");
}

#[test]
fn a_throttled_batch_keeps_its_size_and_uses_up_no_attempt() {
    let receiver = Receiver::start();
    let server = server_for(&receiver, "");
    receiver.state().statuses.extend([429, 200, 429]);
    let client = &mut server.client();
    add(client, "in", 1..=5);
    order(client, "PIPELINE.CREATE p FROM in TO SINK hook BATCH 4 ATTEMPTS 1 DEADLETTER dead");
    await_property(client, "throttled", "1");
    assert_eq!(property(client, "state"), "running");
    await_property(client, "delivered", "5");
    assert_eq!([property(client, "retries"), property(client, "throttled")], ["0", "2"]);
    let sizes: Vec<_> = receiver.state().requests.iter().map(|it| it.messages.len()).collect();
    assert_eq!(sizes, [4, 4, 1, 1]);
}

#[test]
fn only_the_entries_that_a_webhook_refuses_become_dead_letters() {
    let receiver = Receiver::start();
    let server = server_for(&receiver, "");
    let client = &mut server.client();
    for (id, value) in (1..).zip(["1", "2", "poison", "4", "crash", "6"]) {
        order(client, &format!("XADD in {id} n {value}"));
    }
    order(client, "PIPELINE.CREATE p FROM in TO SINK hook BACKOFF 5");
    await_error(client, "HTTP 422");
    assert_eq!(receiver.accepted(), ["1", "2"]);
    order(client, "PIPELINE.ALTER p DEADLETTER dead ATTEMPTS 3");
    let expected = [
        "pipeline p source in id 3-0 error HTTP 422 Unprocessable Entity entry.n poison",
        "pipeline p source in id 5-0 error HTTP 500 Internal Server Error entry.n crash",
    ];
    assert_eq!(drained(client, "dead"), expected);
    assert_eq!(receiver.accepted(), ["1", "2", "4", "6"]);
    let requests = &receiver.state().requests;
    assert_eq!(requests.iter().filter(|it| it.status == 500 && it.messages.len() == 1).count(), 3);
}

#[test]
fn a_batch_lingers_until_it_is_full_and_has_a_limit_of_bytes() {
    let receiver = Receiver::start();
    let server = server_for(&receiver, "");
    let client = &mut server.client();
    order(client, "PIPELINE.CREATE p FROM in TO SINK hook BATCH 3 LINGER 60000");
    add(client, "in", 1..=3);
    await_property(client, "delivered", "3");
    order(client, "PIPELINE.PAUSE p");
    for id in 4..=6 {
        order(client, &format!("XADD in {id} n {}", "x".repeat(300 << 10)));
    }
    order(client, "PIPELINE.ALTER p LINGER 1");
    order(client, "PIPELINE.RESUME p");
    await_property(client, "delivered", "6");
    let sizes: Vec<_> = receiver.state().requests.iter().map(|it| it.messages.len()).collect();
    assert_eq!(sizes, [3, 2, 1]);
}
