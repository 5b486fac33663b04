//! A light load on the sample data, so that the charts have something to show. Its data level off.

use std::convert::Infallible;
use std::io;
use std::time::Duration;

use super::samples::{CUSTOMERS, PRODUCTS, SENSORS, add_order, temperature};
use super::script::Script;

const PAUSE: Duration = Duration::from_millis(100);

/// Ends when the connection does.
pub(super) async fn run(mut script: Script) -> io::Result<Infallible> {
    let mut round = 0_u64;
    loop {
        round += 1;
        let wave = (round as f64 / 60.0).sin() + (round as f64 / 17.0).sin() / 3.0;
        for _ in 0..(8.0 + 5.0 * wave) as u64 {
            add_visit(&mut script);
        }
        if round.is_multiple_of(10) {
            add_order(&mut script);
            let customer = script.draw(CUSTOMERS);
            script.add(format!("HINCRBY customer:{customer} points 10"));
            script.add(format!("PUBLISH shop:orders 'customer:{customer} has ordered'"));
        }
        if round.is_multiple_of(600) && cfg!(feature = "timeseries") {
            add_temperatures(&mut script);
        }
        // The user may have changed any key.
        _ = script.send().await?;
        tokio::time::sleep(PAUSE).await;
    }
}

fn add_visit(script: &mut Script) {
    // Some customers do not exist, so that some reads miss.
    let customer = script.draw_skewed(CUSTOMERS) + script.draw(12) / 11 * CUSTOMERS;
    let product = script.draw_skewed(PRODUCTS);
    script.add("INCR stats:visits");
    script.add(format!("HGETALL customer:{customer}"));
    script.add(format!("ZSCORE shop:bestsellers product:{product}"));
    if cfg!(feature = "json") {
        script.add(format!("JSON.GET product:{product} $.price"));
    }
}

fn add_temperatures(script: &mut Script) {
    for (place, mean) in SENSORS {
        let degrees = temperature(script, mean, script.now_ms());
        script.add(format!("TS.ADD temperature:{place} * {degrees}"));
    }
}
