//! Concurrent bank transfers. Start a node, then:
//! `cargo run -p ferrokit-client --example bank -- cluster://127.0.0.1:7420`

use std::error::Error;

use ferrokit_client::Txn;
use tokio::task::JoinSet;

const ACCOUNTS: [&str; 3] = ["rust-bank/ada", "rust-bank/bob", "rust-bank/cyd"];

async fn balance<T: Txn>(txn: &T, account: &str) -> Result<i64, T::Error> {
    let value = txn.get(account).await?.unwrap_or_default();
    Ok(value.first_chunk().copied().map_or(0, i64::from_le_bytes))
}

/// Moves money if there is enough. The function runs on the embedded store too.
async fn transfer<T: Txn>(txn: T, from: &str, to: &str, amount: i64) -> Result<(), T::Error> {
    let left = balance(&txn, from).await? - amount;
    if left >= 0 {
        txn.set(from, left.to_le_bytes()).await?;
        txn.add(to, amount).await?;
    }
    Ok(())
}

async fn total<T: Txn>(txn: T) -> Result<i64, T::Error> {
    let mut total = 0;
    for account in ACCOUNTS {
        total += balance(&txn, account).await?;
    }
    Ok(total)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let url = std::env::args().nth(1).unwrap_or_else(|| "cluster://127.0.0.1:7420".into());
    let client = ferrokit_client::connect(&url).await?;
    for account in ACCOUNTS {
        client.set(account, 100_i64.to_le_bytes()).await?;
    }
    let mut transfers = JoinSet::new();
    for number in 0..30 {
        let client = client.clone();
        let from = ACCOUNTS[number % 3];
        let to = ACCOUNTS[(number + 1) % 3];
        transfers.spawn(async move {
            client.run_transaction(|txn| transfer(txn, from, to, number as i64)).await
        });
    }
    for outcome in transfers.join_all().await {
        outcome?;
    }
    let total = client.run_transaction(total).await?;
    println!("the total after 30 transfers is {total}");
    assert_eq!(total, 300);
    Ok(())
}
