//! An event log with two consumer groups. Each group gets every event, and gives it to one
//! consumer.
//!
//!     cargo run --features examples --example event_log -- lsm:./events

use std::time::Duration;

use ferrokit::{Group, GroupStart, Result};

/// After this time a consumer that has not acknowledged counts as dead. Real programs allow more.
const PATIENCE: Duration = Duration::from_millis(10);

/// Handles events until none are left, and returns how many.
async fn consume(group: &Group<'_>, name: &str) -> Result<usize> {
    let consumer = group.consumer(name);
    let mut handled = 0;
    loop {
        let mut events = consumer.wait_read(4, Some(2 * PATIENCE)).await?;
        if events.is_empty() {
            events = consumer.claim_idle(4, PATIENCE).await?;
        }
        if events.is_empty() {
            return Ok(handled);
        }
        for event in events {
            println!("{name} handles {}: {:?}", event.id, event.get("order"));
            handled += group.ack([event.id]).await?;
        }
    }
}

pub(crate) async fn run(url: &str) -> Result<()> {
    let kv = ferrokit::open(url).await?;
    let log = kv.stream("events");
    let billing = log.group("billing");
    let shipping = log.group("shipping");
    billing.create(GroupStart::Oldest).await?;
    shipping.create(GroupStart::Oldest).await?;
    for order in 0..10 {
        log.add_capped([("order", order.to_string())], 100_000).await?;
    }
    // This consumer dies before it acknowledges.
    shipping.consumer("truck 1").read(3).await?;

    assert_eq!(consume(&billing, "clerk").await?, 10);
    assert_eq!(consume(&shipping, "truck 2").await?, 10);
    kv.close().await
}

fn main() -> Result<()> {
    let url = std::env::args().nth(1).unwrap_or_else(|| "memory:".to_owned());
    ferrokit::block_on(run(&url))
}
