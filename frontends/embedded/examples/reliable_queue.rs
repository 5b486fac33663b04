//! A queue that loses no job if its worker dies, on smol.
//!
//! A worker moves each job to a list of its own, and removes it from there together with storing
//! the result. After a restart it puts back what that list still has.
//!
//!     cargo run --features examples --example reliable_queue -- lsm:./jobs

use ferrokit::{End, Ferrokit, Result};

/// Works until the store is closed.
async fn work(kv: Ferrokit, taken: &str) -> Result<()> {
    while kv.list(taken).move_to("jobs", End::Back, End::Front).await?.is_some() {}
    let jobs = kv.list("jobs");
    while let Some(job) = jobs.wait_move_to(taken, End::Front, End::Back, None).await? {
        let result = job.to_ascii_uppercase();
        let mut finish = kv.transaction([taken, "results"]).await;
        finish.list(taken).pop_back().await?;
        finish.list("results").push_back(result).await?;
        finish.commit().await?;
    }
    Ok(())
}

pub(crate) async fn run(url: &str) -> Result<()> {
    let kv = ferrokit::open(url).await?;
    let jobs = kv.list("jobs");
    jobs.push_back("job 0").await?;
    // The first worker takes this job and dies.
    jobs.move_to("taken:1", End::Front, End::Back).await?;

    let workers = ["taken:1", "taken:2"].map(|taken| smol::spawn(work(kv.clone(), taken)));
    for number in 1..10 {
        jobs.push_back(format!("job {number}")).await?;
    }
    for _ in 0..10 {
        println!("{:?}", kv.list("results").wait_pop_front(None).await?);
    }
    kv.close().await?;
    for worker in workers {
        assert!(worker.await.is_err_and(|error| error.is_closed()));
    }
    Ok(())
}

fn main() -> Result<()> {
    let url = std::env::args().nth(1).unwrap_or_else(|| "memory:".to_owned());
    smol::block_on(run(&url))
}
