//! TLS and tokens.

use ferrokit_client::ErrorKind;
use ferrokit_node::{Node, Tls};
use ferrokit_storage::sim::SimMachine;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;

use crate::support::{Served, config, connect, host, kind};

/// Each has a key and its self-signed certificate for `node.test`.
const OWN: &[u8] = include_bytes!("../fixtures/self-signed.pem");
const STRANGER: &[u8] = include_bytes!("../fixtures/stranger.pem");
/// The same from `openssl req -x509` and from `openssl x509 -req`, with their defaults.
const AUTHORITY: &[u8] = include_bytes!("../fixtures/authority.pem");
const VERSION_1: &[u8] = include_bytes!("../fixtures/version-1.pem");

fn tls(client_ca: Option<&[u8]>) -> Option<Tls> {
    Some(Tls {
        certificate_pem: OWN.into(),
        key_pem: OWN.into(),
        client_ca_pem: client_ca.map(Vec::from),
    })
}

#[test]
fn only_this_machine_is_served_without_tls_or_a_token() {
    let mut config = config("memory:");
    config.listen.push(([0, 0, 0, 0], 0).into());
    assert!(config.check().unwrap_err().to_string().contains("set TLS or a token"));
    for (token, is_valid) in [("", false), ("secret", true)] {
        config.tokens = vec![token.into()];
        assert_eq!(config.check().is_ok(), is_valid);
    }
    config.tokens = Vec::new();
    config.tls = tls(None);
    config.check().unwrap();
}

#[tokio::test]
async fn all_but_health_needs_a_whole_token() {
    let served = Served::with("memory:", |config| config.tokens = vec!["old".into(), "new".into()]);
    let with = async |token: Option<&str>| {
        connect(served.address(), &|it| it.token = token.map(String::from)).await
    };
    for wrong in [None, Some(""), Some("ol"), Some("older"), Some("OLD")] {
        assert_eq!(kind(with(wrong).await), ErrorKind::Denied);
    }
    for right in ["old", "new"] {
        with(Some(right)).await.unwrap().watch("a").await.unwrap();
    }
    HealthClient::new(served.channel()).check(HealthCheckRequest::default()).await.unwrap();
}

#[tokio::test]
async fn both_sides_check_certificates() {
    let simple = Served::with("memory:", |config| config.tls = tls(None));
    let mutual = Served::with("memory:", |config| config.tls = tls(Some(OWN)));
    for (served, ca, name, identity, connects) in [
        (&simple, OWN, "node.test", None, true),
        (&simple, OWN, "other.test", None, false),
        (&simple, STRANGER, "node.test", None, false),
        (&mutual, OWN, "node.test", Some(OWN), true),
        (&mutual, OWN, "node.test", Some(STRANGER), false),
        (&mutual, OWN, "node.test", None, false),
    ] {
        let identity_pem = identity.map(|pem| (pem.into(), pem.into()));
        let tls = ferrokit_client::Tls {
            ca_pem: ca.into(),
            identity_pem,
            server_name: Some(name.into()),
        };
        let client = connect(served.address(), &|it| it.tls = Some(tls.clone())).await;
        assert_eq!(client.is_ok(), connects, "{client:?}");
        if let Err(error) = client {
            assert!(error.to_string().contains("certificate"), "{error}");
        }
    }
    let error = connect(simple.address(), &|_| ()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable);
    assert!(error.to_string().contains("TLS"), "{error}");
}

#[tokio::test]
async fn the_default_certificates_of_openssl_get_a_recipe() {
    let with = |own: &[u8], client_ca| {
        let mut config = config("memory:");
        config.tls =
            tls(client_ca).map(|it| Tls { certificate_pem: own.into(), key_pem: own.into(), ..it });
        config
    };
    for (own, name, identity, recipe) in [
        (AUTHORITY, "node.test", None, "-addext basicConstraints=critical,CA:FALSE"),
        (OWN, "other.test", None, "-addext subjectAltName="),
        (OWN, "node.test", Some(AUTHORITY), "CA:FALSE"),
    ] {
        let served = Served::on(SimMachine::new(1), with(own, identity));
        let identity_pem = identity.map(|pem| (pem.into(), pem.into()));
        let tls = ferrokit_client::Tls {
            ca_pem: own.into(),
            identity_pem,
            server_name: Some(name.into()),
        };
        let error = connect(served.address(), &|it| it.tls = Some(tls.clone())).await.unwrap_err();
        assert!(error.to_string().contains(recipe), "{error}");
    }
    let error =
        Node::start_on(host(&SimMachine::new(1)), with(VERSION_1, None)).map(drop).unwrap_err();
    assert!(error.to_string().contains("-copy_extensions"), "{error}");
}
