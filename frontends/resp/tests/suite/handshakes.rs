//! The time limit of the handshake of TLS.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use crate::support::{Client, TestServer, Value, elapsed, until};

/// A key and its self-signed certificate for `node.test`.
const PEM: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../node/tests/fixtures/self-signed.pem");

#[expect(clippy::unwrap_used, reason = "a helper of tests")]
fn secured(port: u16) -> StreamOwned<ClientConnection, TcpStream> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(PEM).unwrap()).unwrap();
    let provider = Arc::new(ferrokit_tls::provider());
    let builder =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let config = builder.unwrap().with_root_certificates(roots).with_no_client_auth();
    let connection = ClientConnection::new(Arc::new(config), "node.test".try_into().unwrap());
    let mut stream = StreamOwned::new(connection.unwrap(), Client::connect(port).0);
    // This completes the handshake.
    stream.flush().unwrap();
    stream
}

#[test]
fn only_a_client_that_stalls_in_the_handshake_is_dropped() {
    let server = TestServer::with("memory:", |config| {
        config.set("tls-cert-file", PEM).unwrap().set("tls-key-file", PEM).unwrap();
        config.set("tls-auth-clients", "no").unwrap();
    });
    let mut admin = server.client();
    // Another test may take a free port first.
    let free_port = |_| TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
    let is_set =
        |port: &u16| !matches!(admin.ask(&format!("CONFIG SET tls-port {port}")), Value::Error(_));
    let port = (0..10).map(free_port).find(is_set).unwrap();

    let mut idle = secured(port);
    let allowed = elapsed(|| {
        let mut silent = Client::connect(port);
        let mut slow = Client::connect(port);
        // The head of a record that is too long to be completed at this pace.
        slow.send(&[22, 3, 1, 0x3f, 0]);
        until("the slow client is dropped", || slow.0.write_all(&[1]).is_err());
        silent.expect_end();
    });
    assert!(allowed >= Duration::from_secs(10), "{allowed:?}");

    idle.write_all(b"PING\r\n").unwrap();
    let mut reply = [0; 7];
    idle.read_exact(&mut reply).unwrap();
    assert_eq!(&reply, b"+PONG\r\n");
}
