//! The secrets between nodes change while the cluster serves.

use std::cell::Cell;
use std::time::Duration;

use ferrokit_client::Client;
use ferrokit_node::{Config, Node, PeerTls};
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use crate::permissions::{ALICE, BOB};
use crate::process::{Directory, PATIENCE};
use crate::support::{config, connect, default, until};

const OF_ANOTHER_HOST: &[u8] = include_bytes!("../fixtures/self-signed.pem");

fn secrets(tokens: &[&str], own: &[u8], authorities: &[&[u8]]) -> Config {
    let mut config = config("");
    let cluster = config.cluster.insert(default());
    cluster.tokens = tokens.iter().map(|token| (*token).into()).collect();
    let ca_pem = authorities.concat();
    cluster.tls = Some(PeerTls { certificate_pem: own.into(), key_pem: own.into(), ca_pem });
    config
}

/// The first node has the data, and the client's calls reach it through the second.
async fn start(directory: &Directory, mut config: Config) -> ([Node; 2], Client) {
    config.threads = 1;
    config.engine = format!("lsm:{}/storage", directory.0.display());
    let cluster = config.cluster.as_mut().unwrap();
    cluster.peer_listen.set_port(0);
    cluster.log_bytes = 1 << 20;
    Node::bootstrap(&config, 1).unwrap();
    let storage = Node::start(config.clone()).unwrap();
    config.engine = format!("lsm:{}/proxy", directory.0.display());
    let cluster = config.cluster.as_mut().unwrap();
    cluster.roles = vec![ferrokit_node::Role::Proxy];
    cluster.join = vec![storage.membership().unwrap().1.to_string()];
    let proxy = Node::start(config).unwrap();
    let client = connect(proxy.addresses()[0], &|it| it.follows_hints = false).await.unwrap();
    client.get("key").await.unwrap();
    ([storage, proxy], client)
}

/// A node has a protocol in the description only if it has just answered.
async fn await_link(client: &Client, is_open: bool) {
    let polls = async {
        while (client.describe_cluster().await.unwrap().nodes[0].protocol_version > 0) != is_open {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(PATIENCE, polls).await.unwrap();
}

#[tokio::test]
async fn a_rotation_of_token_and_authority_loses_no_write() {
    let directory = Directory::new();
    let (nodes, client) = start(&directory, secrets(&["old"], ALICE, &[ALICE])).await;
    let written = Cell::new(0);
    // A single write is not sent again, so a link that breaks under it fails the test.
    let writers = join_all((0..8).map(async |key| {
        loop {
            client.set([key], "value").await.unwrap();
            written.set(written.get() + 1);
        }
    }));
    let rotation = async {
        for step in [
            secrets(&["old", "new"], ALICE, &[ALICE, BOB]),
            secrets(&["new", "old"], BOB, &[ALICE, BOB]),
            secrets(&["new"], BOB, &[BOB]),
        ] {
            for node in &nodes {
                node.reload_secrets(&step).unwrap();
                let before = written.get();
                until(&|| written.get() > before + 40).await;
            }
        }
    };
    tokio::select! {
        _ = writers => {}
        () = rotation => {}
    }
}

#[tokio::test]
async fn an_open_link_ends_with_its_secret_and_secrets_that_cannot_work_are_refused() {
    let directory = Directory::new();
    let first = secrets(&["old"], ALICE, &[ALICE, BOB]);
    let ([storage, _proxy], client) = start(&directory, first.clone()).await;
    for revoking in [secrets(&["new"], ALICE, &[ALICE]), secrets(&["old"], BOB, &[BOB])] {
        await_link(&client, true).await;
        storage.reload_secrets(&revoking).unwrap();
        await_link(&client, false).await;
        storage.reload_secrets(&first).unwrap();
    }
    for (wrong, complaint) in [
        (secrets(&[], ALICE, &[ALICE]), "only a restart removes"),
        (config(""), "only a restart turns"),
        (secrets(&["old"], &ALICE[..200], &[ALICE]), "peer TLS: the certificate"),
        (secrets(&["old"], ALICE, &[]), "peer TLS: the authority"),
        (secrets(&["old"], BOB, &[ALICE]), "not valid under its own authorities"),
        (secrets(&["old"], OF_ANOTHER_HOST, &[OF_ANOTHER_HOST]), "lacks 127.0.0.1"),
    ] {
        let error = storage.reload_secrets(&wrong).unwrap_err();
        assert!(error.to_string().contains(complaint), "{error}");
    }
    await_link(&client, true).await;
}
