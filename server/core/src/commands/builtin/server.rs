//! LOLWUT and TIME.

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Categories, Flags, Outcome};

use crate::commands::context::{Context, Origin};
use crate::commands::declaring::Commands;
use crate::commands::entry::Treatment;
use crate::configuration::REDIS_VERSION;

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("server", Categories::empty());
    group
        .immediate("lolwut", AtLeast(1), lolwut)
        .flags(Flags::READONLY | Flags::FAST)
        .summary("Shows the version, with a little art.")
        .arguments("[version:integer=VERSION]")
        .since("5.0.0");
    group
        .treated(Treatment::REPEATABLE)
        .immediate("time", Exactly(1), time)
        .flags(Flags::LOADING | Flags::STALE | Flags::FAST)
        .categories(Categories::FAST)
        .tips(&["nondeterministic_output"])
        .summary("Tells the server's time in seconds and microseconds.")
        .complexity("O(1)")
        .since("2.6.0");
}

/// TIME. The clock stands still in EXEC and in a script. As in Redis, it moves on once the script
/// is busy.
fn time(cx: &mut Context<'_>) -> Outcome {
    let is_busy = matches!(cx.origin, Origin::Script(script) if script.is_busy);
    let now = cx.services.instance.unix_micros();
    cx.db.freeze_micros(now);
    let unix_micros = cx.db.frozen_unix_micros().filter(|_| !is_busy).unwrap_or(now);
    cx.reply.array(2);
    cx.reply.bulk((unix_micros / 1_000_000).to_string().as_bytes());
    cx.reply.bulk((unix_micros % 1_000_000).to_string().as_bytes());
    Ok(())
}

/// LOLWUT [VERSION version [argument ...]]: a small pattern and the version. Versions 5 and 6 take
/// a size.
fn lolwut(cx: &mut Context<'_>) -> Outcome {
    let has_version = cx.args.is(1, "version") && cx.args.len() > 2;
    let version = has_version.then(|| cx.args.integer(2)).transpose()?;
    let size = |index: usize, default: usize, longest: i64| match cx.args.get(index) {
        None => Ok(default),
        Some(_) => cx.args.integer(index).map(|size| size.clamp(1, longest) as usize),
    };
    let (width, square, height) = match version {
        Some(5) => {
            let width = size(3, 66, 1000)?;
            let squares = size(4, 8, 200)?;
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
    let mut picture = draw(cx.services.host.env.random.next_u64(), width, square, height);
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
