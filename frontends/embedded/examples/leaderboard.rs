//! A leaderboard in a sorted set, with a hash for each player, without futures.
//!
//!     cargo run --features examples --example leaderboard -- lsm:./board

use ferrokit::blocking::{self, Ferrokit};
use ferrokit::{Result, block_on};

/// Counts a game and its points: both or neither.
fn record(kv: &Ferrokit, player: &str, points: f64) -> Result<()> {
    let profile = format!("player:{player}");
    let mut game = kv.transaction(["board", &profile]);
    game.sorted_set("board").blocking().incr_by(player, points)?;
    game.hash(&profile).blocking().incr_by("games", 1)?;
    block_on(game.commit())
}

pub(crate) fn run(url: &str) -> Result<()> {
    let kv = blocking::open(url)?;
    for (player, points) in [("ada", 30.0), ("bob", 50.0), ("cy", 10.0), ("ada", 40.0)] {
        record(&kv, player, points)?;
    }
    let board = kv.sorted_set("board");
    for (place, entry) in (1..).zip(board.rev_range(..10)) {
        let (player, points) = entry?;
        println!("{place}. {} has {points} points", player.escape_ascii());
    }
    assert_eq!(board.rev_rank("ada")?, Some(0));
    kv.close()
}

fn main() -> Result<()> {
    run(&std::env::args().nth(1).unwrap_or_else(|| "memory:".to_owned()))
}
