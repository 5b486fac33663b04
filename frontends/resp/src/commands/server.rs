//! LOLWUT and TIME.

use super::connection::REDIS_VERSION;
use super::table::{CommandInfo, category, flag};
use super::{Context, Handler, Outcome};
use crate::resp::Reply;

pub(super) const ROWS: &[CommandInfo] = &[
    CommandInfo {
        name: "lolwut",
        arity: -1,
        flags: flag::READONLY | flag::FAST,
        since: "5.0.0",
        complexity: "",
        summary: "Shows the version, with a little art.",
        handler: Handler::Lolwut,
        ..CommandInfo::DEFAULT
    },
    CommandInfo {
        name: "time",
        flags: flag::LOADING | flag::STALE | flag::FAST,
        categories: category::FAST,
        tips: &["nondeterministic_output"],
        since: "2.6.0",
        summary: "Tells the server's time in seconds and microseconds.",
        handler: Handler::Time,
        ..CommandInfo::DEFAULT
    },
];

pub(super) fn time(cx: &mut Context<'_>) -> Outcome {
    write_time(cx.reply, cx.db.frozen_unix_micros().unwrap_or_else(|| cx.shared.unix_micros()));
    Ok(())
}

pub(super) fn write_time(reply: &mut Reply, unix_micros: u64) {
    reply.array(2);
    reply.bulk((unix_micros / 1_000_000).to_string().as_bytes());
    reply.bulk((unix_micros % 1_000_000).to_string().as_bytes());
}

/// LOLWUT [VERSION version [argument ...]]: a small pattern and the version. Versions 5 and 6 take
/// a size.
pub(super) fn lolwut(cx: &mut Context<'_>) -> Outcome {
    let is_version = |word: &[u8]| word.eq_ignore_ascii_case(b"version");
    let version = match cx.args.get(1) {
        Some(word) if is_version(word) && cx.args.len() > 2 => Some(cx.integer(2)?),
        _ => None,
    };
    let size = |index: usize, default: usize, longest: i64| match cx.args.get(index) {
        None => Ok(default),
        Some(_) => cx.integer(index).map(|size| size.clamp(1, longest) as usize),
    };
    let (width, square, height) = match version {
        Some(5) => {
            let (width, squares) = (size(3, 66, 1000)?, size(4, 8, 200)?);
            (width, width.div_ceil(squares), size(5, 12, 200)?)
        }
        Some(6) => (size(3, 80, 1000)?, 64, size(4, 20, 1000)?),
        _ => (40, 64, 8),
    };
    let shown = match version {
        // As in Redis, the lowest 32 bits are shown.
        Some(version) => format!("{}.0.0", version as u32),
        None => REDIS_VERSION.to_owned(),
    };
    let mut picture = draw(cx.shared.host.env.random.next_u64(), width, square, height);
    picture.push_str(&format!("\nRedis ver. {shown}\n"));
    cx.reply.verbatim(&picture);
    Ok(())
}

/// A pattern in which each line combines two rotations of the seed.
fn draw(seed: u64, width: usize, square: usize, height: usize) -> String {
    let mut picture = String::with_capacity((width + 1) * height);
    for row in 0..height as u32 {
        let bits = seed.rotate_left(row.wrapping_mul(5)) ^ seed.rotate_right(row.wrapping_mul(3));
        let is_set = |column: usize| bits >> (column % square % 64) & 1 == 1;
        picture.extend((0..width).map(|column| if is_set(column) { '#' } else { '.' }));
        picture.push('\n');
    }
    picture
}
