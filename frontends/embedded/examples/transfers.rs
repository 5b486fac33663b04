//! Concurrent transfers between accounts, and an audit that sees one moment.
//!
//!     cargo run --features examples --example transfers

use ferrokit::{Ferrokit, Result};

const ACCOUNTS: [&str; 3] = ["ada", "bob", "cyd"];

struct Overdrawn;

/// Moves money and records that, all or nothing. After a conflict the closure runs again.
async fn transfer(
    kv: &Ferrokit,
    from: &str,
    to: &str,
    amount: i64,
) -> Result<Result<(), Overdrawn>> {
    kv.try_transact(|txn| async move {
        if txn.incr_by(from, -amount).await? < 0 {
            return Ok(Err(Overdrawn)); // rolls back
        }
        txn.incr_by(to, amount).await?;
        txn.list(format!("history:{from}")).push_back(format!("{amount} to {to}")).await?;
        Ok(Ok(()))
    })
    .await
}

/// The sum of all accounts. No transfer waits for it, or makes it fail.
async fn audit(kv: &Ferrokit) -> Result<i64> {
    let books = kv.read_only_named("audit").await?;
    let mut total = 0;
    for account in ACCOUNTS {
        let balance = books.get(account).await?.unwrap_or_default();
        total += String::from_utf8_lossy(&balance).parse().unwrap_or(0);
    }
    Ok(total)
}

pub(crate) async fn run(url: &str) -> Result<()> {
    let kv = ferrokit::open(url).await?;
    kv.mset(ACCOUNTS.map(|account| (account, "100"))).await?;
    let tellers = [("ada", "bob"), ("bob", "cyd"), ("cyd", "ada")].map(|(from, to)| {
        let kv = kv.clone();
        smol::spawn(async move { transfer(&kv, from, to, 30).await })
    });
    for teller in tellers {
        assert_eq!(audit(&kv).await?, 300);
        assert!(teller.await?.is_ok());
    }
    assert!(transfer(&kv, "ada", "bob", 101).await?.is_err());
    assert_eq!(audit(&kv).await?, 300);
    println!("{:?}", kv.list("history:ada").range(..).to_vec().await?);
    kv.close().await
}

fn main() -> Result<()> {
    smol::block_on(run("memory:"))
}
