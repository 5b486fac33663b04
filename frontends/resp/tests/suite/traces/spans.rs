//! Which spans are sent, and what they hold.

use std::net::TcpListener;
use std::process::Command;

use ferrokit_engine::Env;

use super::collector::Collector;
use crate::support::{ChildServer, Client, command, refusal_of, request};

/// A server that sees only these variables. It sends a batch when that is full, or at its end.
fn traced(options: &[&str], variables: &[(&str, &str)]) -> Command {
    let mut server = command(&["--engine", "memory:", "--port", "0"]);
    server.args(options).env_clear().env("OTEL_BSP_SCHEDULE_DELAY", "600000");
    server.envs(variables.iter().copied());
    server
}

fn shut_down(server: ChildServer) {
    server.client().send(b"SHUTDOWN\r\n");
    server.expect_success();
}

fn ping(client: &mut Client, times: usize) {
    client.send(&b"PING\r\n".repeat(times));
    client.expect(&b"+PONG\r\n".repeat(times));
}

#[test]
fn spans_describe_commands_without_their_arguments() {
    let collector = Collector::start();
    let options = ["--otel-endpoint", &collector.url, "--otel-sample-ratio", "1"];
    let server = ChildServer::of(traced(&options, &[]));
    let began = Env::system().clock.now().0 * 1_000_000;
    let mut client = server.client();
    for words in [
        "SELECT 3",
        "SET SECRET SECRET",
        "LPUSH SECRET SECRET",
        "AUTH SECRET SECRET",
        "CONFIG SET SECRET SECRET",
        "EVAL error({err=redis.call('GET',KEYS[1])}) 1 SECRET",
    ] {
        client.ask(words);
    }
    client.send(&request(&["GET", "absent"]).repeat(50));
    client.expect(&b"$-1\r\n".repeat(50));
    assert!(collector.posts().is_empty(), "only the shutdown may send them");
    shut_down(server);

    let mut spans = collector.spans();
    spans.retain(|span| span.name != "SHUTDOWN");
    let errors: Vec<_> = spans
        .iter()
        .map(|span| (&*span.name, span.attributes.get("error.type").map(String::as_str)))
        .collect();
    let expected = [
        ("SELECT", None),
        ("SET", None),
        ("LPUSH", Some("WRONGTYPE")),
        ("AUTH", Some("WRONGPASS")),
        ("CONFIG SET", Some("ERR")),
        ("EVAL", Some("_OTHER")),
        ("GET", None),
    ];
    assert_eq!(errors[..7], expected);
    let sizes = spans[6..].iter().map(|span| span.attributes.get("db.operation.batch.size"));
    assert_eq!(sizes.map(|size| size.map_or(1, |it| it.parse().unwrap())).sum::<u32>(), 50);
    assert!(spans.len() < 50, "no GETs were answered together");
    let port = client.0.local_addr().unwrap().port().to_string();
    for span in &spans {
        for (name, value) in [
            ("service.name", "ferrokit-server"),
            ("db.system.name", "redis"),
            ("db.operation.name", &span.name),
            ("db.namespace", "3"),
            ("client.address", "127.0.0.1"),
            ("client.port", &port),
        ] {
            assert_eq!(span.attributes[name], value, "{span:?}");
        }
        assert_eq!(span.kind, 2, "the kind of a server's span");
        assert_eq!(span.has_failed, span.attributes.contains_key("error.type"));
        assert!(span.unix_nanos.start.abs_diff(began) < 60_000_000_000, "{span:?}");
        assert!(!span.unix_nanos.is_empty(), "{span:?}");
    }
    for post in collector.posts() {
        assert!(post.head.starts_with("post /v1/traces "), "{}", post.head);
        assert!(!String::from_utf8_lossy(&post.body).contains("SECRET"));
    }
}

#[test]
fn the_standard_variables_name_collector_service_and_sample() {
    let collector = Collector::start();
    let url = format!("{}/own/path", collector.url);
    let variables = [
        ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", url.as_str()),
        ("OTEL_EXPORTER_OTLP_HEADERS", "tenant=seven"),
        ("OTEL_SERVICE_NAME", "carts"),
        ("OTEL_TRACES_SAMPLER", "parentbased_traceidratio"),
        ("OTEL_TRACES_SAMPLER_ARG", "0.1"),
    ];
    let server = ChildServer::of(traced(&[], &variables));
    ping(&mut server.client(), 4000);
    shut_down(server);
    let spans = collector.spans();
    // Eight standard deviations to each side.
    assert!((250..550).contains(&spans.len()), "{} spans", spans.len());
    assert_eq!(spans[0].attributes["service.name"], "carts");
    let head = &collector.posts()[0].head;
    assert!(head.starts_with("post /own/path ") && head.contains("tenant: seven"), "{head}");
}

#[test]
fn a_silent_collector_costs_spans_but_holds_up_nothing() {
    for recovers in [true, false] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let variables = [
            ("OTEL_EXPORTER_OTLP_ENDPOINT", url.as_str()),
            ("OTEL_EXPORTER_OTLP_TIMEOUT", "600000"),
            ("OTEL_TRACES_SAMPLER", "always_on"),
            ("OTEL_BSP_MAX_QUEUE_SIZE", "100"),
        ];
        let server = ChildServer::of(traced(&[], &variables));
        ping(&mut server.client(), 2000);
        if !recovers {
            shut_down(server);
            continue;
        }
        let collector = Collector::on(listener);
        shut_down(server);
        // The batch that was on its way, the queue, and SHUTDOWN.
        let spans = collector.spans().len();
        assert!((100..=201).contains(&spans), "{spans} spans");
    }
}

#[test]
fn variables_turn_traces_off_or_are_refused_by_name() {
    let collector = Collector::start();
    let with = |variable| {
        let endpoint = ("OTEL_EXPORTER_OTLP_ENDPOINT", collector.url.as_str());
        traced(&[], &[endpoint, ("OTEL_TRACES_SAMPLER", "traceidratio"), variable])
    };
    for variable in [
        ("OTEL_SDK_DISABLED", "true"),
        ("OTEL_TRACES_EXPORTER", "none"),
        ("OTEL_TRACES_SAMPLER", "always_off"),
    ] {
        shut_down(ChildServer::of(with(variable)));
    }
    assert!(collector.posts().is_empty());
    for variable in [
        ("OTEL_EXPORTER_OTLP_ENDPOINT", "collector"),
        ("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc"),
        ("OTEL_TRACES_EXPORTER", "zipkin"),
        ("OTEL_TRACES_SAMPLER", "xray"),
        ("OTEL_TRACES_SAMPLER_ARG", "2"),
    ] {
        let error = refusal_of(with(variable));
        assert!(error.contains(variable.0), "{error}");
    }
    let error = refusal_of(traced(&["--otel-sample-ratio", "NaN"], &[]));
    assert!(error.contains("from 0 to 1"), "{error}");
}
