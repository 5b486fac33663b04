//! GET and GETRANGE of long strings, which the connection sends piece by piece.

use ferrokit_module::Outcome;
use ferrokit_redis::Refusal;
use ferrokit_redis::strings::byte_range;

use crate::commands::blocked::Blocked;
use crate::commands::context::{Context, Origin};

/// GET of a key that has just shown a string with a page.
#[cold]
pub(super) async fn get(cx: &mut Context<'_>) -> Outcome {
    // A run has all its replies when it ends, so the request runs again by itself.
    if matches!(cx.origin, Origin::Run(_)) {
        cx.scratch.is_run_declined = true;
        return Ok(());
    }
    if try_begin(cx, 0, -1).await? {
        return Ok(());
    }
    if !cx.db.get(cx.args.at(1), |value| cx.reply.bulk(value)).await? {
        cx.reply.null();
    }
    Ok(())
}

/// Writes the header of the reply, and leaves the rest to the connection. Returns false if the
/// caller must write the whole reply.
pub(super) async fn try_begin(cx: &mut Context<'_>, start: i64, end: i64) -> Result<bool, Refusal> {
    if !cx.session.takes_streams || !matches!(cx.origin, Origin::Client) {
        return Ok(false);
    }
    // A reply beyond the client's limit must still disconnect it.
    let limit = cx.reply.limit();
    let choose = |len| Some(byte_range(len, start, end)).filter(|it| it.len() < limit);
    let opening = cx.db.open_string(cx.args.at(1), |len| choose(len).unwrap_or_default());
    let Some(string) = opening.await? else { return Ok(false) };
    cx.reply.raw(format!("${}\r\n", string.remaining()).as_bytes());
    cx.session.blocked = Some(Box::new(Blocked { string: Some(string), ..Blocked::by(None) }));
    Ok(true)
}
