//! Who may open a link.

use std::ops::RangeInclusive;

use tokio::net::TcpListener;

use super::*;

fn dialer(tokens: &[&str], versions: RangeInclusive<u32>) -> Arc<Dialer> {
    let security =
        Security { tokens: tokens.iter().map(|token| (*token).into()).collect(), tls: None };
    Arc::new(Dialer { network: Arc::new(Tcp), keyring: Keyring::new(security).unwrap(), versions })
}

/// Node 1 of the cluster "c", which has removed node 9. It echoes calls that have memory of their own.
async fn listen(dialer: Arc<Dialer>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let contacts = Contacts { removed: vec![9], ..Contacts::default() };
    let peers =
        Peers::new(Identity { cluster: "c".into(), node: 1 }, address.clone(), contacts, dialer);
    let echo: Handler = Arc::new(|_, _, body| {
        Box::pin(async { body.is_unique().then_some(body).ok_or("shared".into()) })
    });
    serve(Arc::new(peers), echo, Tcp::incoming(listener));
    address
}

fn member() -> Hello {
    Hello { cluster: "c".into(), node: 2, target: 1, ..Hello::default() }
}

/// Returns the version of the protocol.
async fn gossip(address: &str, dialer: Arc<Dialer>, hello: Hello) -> Result<u32, String> {
    let link = Link::open(&dialer, address.into(), hello);
    let answer = link.call(Service::Gossip, "news".into(), Duration::from_secs(60)).await;
    let answer = answer.map_err(|error| error.to_string())?;
    assert_eq!(answer, "news");
    assert!(answer.is_unique(), "it keeps the buffer of the link");
    Ok(link.greeting().unwrap().newest_version)
}

#[tokio::test]
async fn only_members_with_a_token_are_heard() {
    let address = &listen(dialer(&["new", "old"], VERSIONS)).await;
    assert_eq!(gossip(address, dialer(&["old"], VERSIONS), member()).await, Ok(*VERSIONS.end()));
    for (tokens, hello, complaint) in [
        (&[][..], member(), "token"),
        (&["wrong", "old"], member(), "token"),
        (&["new"], Hello { cluster: "d".into(), ..member() }, "another cluster"),
        (&["new"], Hello { node: 9, ..member() }, "was removed"),
        (&["new"], Hello { target: 3, ..member() }, "not node 3"),
        (&["new"], Hello::default(), "has not joined"),
    ] {
        let refusal = gossip(address, dialer(tokens, VERSIONS), hello).await.unwrap_err();
        assert!(refusal.contains(complaint), "{refusal}");
    }
}

#[tokio::test]
async fn nodes_agree_on_the_newest_protocol_that_both_speak() {
    let address = &listen(dialer(&[], 2..=3)).await;
    assert_eq!(gossip(address, dialer(&[], 1..=2), member()).await, Ok(2));
    assert_eq!(gossip(address, dialer(&[], 2..=4), member()).await, Ok(3));
    for versions in [1..=1, 4..=5] {
        let refusal = gossip(address, dialer(&[], versions), member()).await.unwrap_err();
        assert!(refusal.contains("one release at a time"), "{refusal}");
    }
}
