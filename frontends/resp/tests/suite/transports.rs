//! TLS and Unix sockets.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::Arc;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use crate::support::{Client, Directory, TestServer, Value, info_field, refusal, request, until};

/// Each has a key and its self-signed certificate for `node.test`.
const OWN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../node/tests/fixtures/self-signed.pem");
const STRANGER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../node/tests/fixtures/stranger.pem");

type Secured = StreamOwned<ClientConnection, TcpStream>;

/// A server that speaks TLS on a second port, and its administrator on the first.
fn with_tls(auth_clients: &str) -> (TestServer, Client, u16) {
    let server = TestServer::with("memory:", |config| {
        for name in ["tls-cert-file", "tls-key-file", "tls-ca-cert-file"] {
            config.set(name, OWN).unwrap();
        }
        config.set("tls-auth-clients", auth_clients).unwrap();
    });
    let mut admin = server.client();
    // Another test may take a free port first.
    let free_port = |_| TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
    let is_set =
        |port: &u16| !matches!(admin.ask(&format!("CONFIG SET tls-port {port}")), Value::Error(_));
    let port = (0..10).map(free_port).find(is_set).unwrap();
    (server, admin, port)
}

fn connect(port: u16, trusted: &str, identity: Option<&str>) -> Secured {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(trusted).unwrap()).unwrap();
    let provider = Arc::new(ferrokit_tls::provider());
    let builder =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.unwrap().with_root_certificates(roots);
    let config = match identity {
        None => builder.with_no_client_auth(),
        Some(path) => {
            let chain = vec![CertificateDer::from_pem_file(path).unwrap()];
            builder
                .with_client_auth_cert(chain, PrivateKeyDer::from_pem_file(path).unwrap())
                .unwrap()
        }
    };
    let connection = ClientConnection::new(Arc::new(config), "node.test".try_into().unwrap());
    StreamOwned::new(connection.unwrap(), Client::connect(port).0)
}

/// Sends bytes, and reads `len` bytes of replies.
fn exchange(stream: &mut (impl Read + Write), bytes: &[u8], len: usize) -> io::Result<String> {
    stream.write_all(bytes)?;
    let mut reply = vec![0; len];
    stream.read_exact(&mut reply)?;
    Ok(String::from_utf8_lossy(&reply).into_owned())
}

fn is_served(stream: &mut (impl Read + Write)) -> bool {
    exchange(stream, b"PING\r\n", 7).is_ok_and(|reply| reply == "+PONG\r\n")
}

#[test]
fn a_client_needs_the_certificate_that_is_asked_for() {
    for (auth_clients, served) in
        [("yes", [false, true, false]), ("optional", [true, true, false]), ("no", [true; 3])]
    {
        let (_server, _, port) = with_tls(auth_clients);
        let identities = [None, Some(OWN), Some(STRANGER)];
        assert_eq!(identities.map(|it| is_served(&mut connect(port, OWN, it))), served);
        assert!(!is_served(&mut Client::connect(port).0), "it has answered in the clear");
    }
}

#[test]
fn long_values_pipelines_and_messages_pass_a_slow_reader() {
    let (_server, mut admin, port) = with_tls("no");
    let mut client = connect(port, OWN, None);
    let value = "0123456789".repeat(300_000);
    assert_eq!(exchange(&mut client, &request(&["SET", "k", &value]), 5).unwrap(), "+OK\r\n");
    client.write_all(&b"GET k\r\nPING\r\n".repeat(4)).unwrap();
    // The server meets a full socket meanwhile.
    until("all replies wait", || info_field(&mut admin, "keyspace_hits") == "4");
    let replies = format!("${}\r\n{value}\r\n+PONG\r\n", value.len()).repeat(4);
    assert!(exchange(&mut client, b"", replies.len()).unwrap() == replies);
    exchange(&mut client, b"SUBSCRIBE c\r\n", 30).unwrap();
    admin.check("PUBLISH c m", ":1\r\n");
    assert!(exchange(&mut client, b"QUIT\r\n", 36).unwrap().ends_with("m\r\n+OK\r\n"));
    assert_eq!(client.read(&mut [0]).unwrap(), 0, "the end has its alert");
}

#[test]
fn certificates_are_exchanged_while_clients_stay() {
    let (_server, mut admin, port) = with_tls("no");
    let mut early = connect(port, OWN, None);
    assert!(is_served(&mut early));
    let of_other_key = admin.ask(&format!("CONFIG SET tls-cert-file {STRANGER}"));
    assert!(matches!(&of_other_key, Value::Error(text) if text.contains("its key")));
    assert!(is_served(&mut connect(port, OWN, None)));
    admin.check(&format!("CONFIG SET tls-cert-file {STRANGER} tls-key-file {STRANGER}"), "+OK\r\n");
    assert!(is_served(&mut early) && is_served(&mut connect(port, STRANGER, None)));
    assert!(!is_served(&mut connect(port, OWN, None)));

    admin.check("CONFIG SET maxclients 1", "+OK\r\n");
    assert_eq!(exchange(&mut connect(port, STRANGER, None), b"", 15).unwrap(), "-ERR max number");
}

#[test]
fn port_0_beside_tls_closes_the_plain_port_for_good() {
    let (server, mut admin, port) = with_tls("no");
    admin.check("CONFIG SET port 0", "+OK\r\n");
    assert_eq!(server.server.port(), 0);
    assert!(matches!(admin.ask("CONFIG SET tls-port 0"), Value::Error(_)));
    assert_eq!(server.server.port(), 0);
    admin.check(
        "CONFIG GET tls-port",
        &String::from_utf8(request(&["tls-port", &port.to_string()])).unwrap(),
    );
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the files of the test's own server")]
fn a_unix_socket_replaces_only_a_stale_one() {
    let directory = Directory::new();
    std::fs::create_dir_all(directory.path()).unwrap();
    let path = format!("{}/socket", directory.path());
    let second = || refusal(&["--port", "0", "--engine", "memory:", "--unixsocket", &path]);
    drop(UnixListener::bind(&path).unwrap());
    let server = TestServer::with("memory:", |config| {
        config.set("unixsocket", &path).unwrap().set("unixsocketperm", "640").unwrap();
    });
    assert_eq!(server.server.port(), 0);
    assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o640);
    assert!(second().contains("another process listens"));
    let mut client = UnixStream::connect(&path).unwrap();
    assert!(is_served(&mut client));
    let info = exchange(&mut client, b"CLIENT INFO\r\n", 100 + 2 * path.len()).unwrap();
    assert!(info.contains(&format!(" addr={path}:0 ")) && info.contains(" flags=U "), "{info}");
    drop((client, server));
    crate::support::until("the file is removed", || std::fs::metadata(&path).is_err());
    std::fs::write(&path, "data").unwrap();
    assert!(second().contains("no socket"));
}

#[test]
#[cfg(target_os = "linux")]
#[expect(clippy::disallowed_methods, reason = "a directory for another process")]
fn a_worker_sleeps_in_its_reactor_where_linux_has_one() {
    let text = |path: std::path::PathBuf| std::fs::read_to_string(path).unwrap_or_default();
    let release = text("/proc/sys/kernel/osrelease".into());
    let version: Vec<u32> = release.split('.').map_while(|number| number.parse().ok()).collect();
    let cases = [
        ("--io auto", true),
        ("--io threads", false),
        ("--cluster-enabled yes", true),
        ("--cluster-enabled yes --cluster-forwarding yes", false),
    ];
    for (flags, may_have_reactor) in cases {
        let directory = Directory::new();
        let path = directory.path();
        std::fs::create_dir_all(&path).unwrap();
        let options = ["--dir", &path, "--engine", "lsm:data"].into_iter().chain(flags.split(' '));
        let server = crate::support::ChildServer::start(&options.collect::<Vec<_>>());
        // Only a timer answers this.
        server.client().ask("BLPOP nothing 0.01");
        let threads = std::fs::read_dir(format!("/proc/{}/task", server.child.id())).unwrap();
        let mut names = threads.flatten().map(|thread| text(thread.path().join("comm")));
        let has_reactor = names.any(|name| name.starts_with("ferrokit-timers"));
        let is_supported = server.log.contains("io=\"uring\"") && version[..] >= [6, 15][..];
        assert_eq!(has_reactor, may_have_reactor && is_supported, "{flags}");
    }
}

#[test]
fn the_port_of_a_killed_server_is_free_at_once() {
    for _ in 0..5 {
        let server = crate::support::ChildServer::start(&["--engine", "memory:"]);
        let port = server.port;
        let mut client = server.client();
        client.check("PING", "+PONG\r\n");
        server.kill();
        let has_listener = std::net::TcpStream::connect(("127.0.0.1", port)).is_ok();
        assert!(!has_listener, "port {port}");
    }
}
