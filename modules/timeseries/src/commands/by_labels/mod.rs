//! The commands that find series by their labels. In a cluster they ask all shards.

mod found;
mod request;
mod results;

use ferrokit_module::{Access, Call, Outcome, Reach, Refusal, Reply, Result, require};

use self::found::Found;
pub(super) use self::request::Request;
use self::results::Results;
use crate::errors::request_refusals;
use crate::fields::Fields;
use crate::index::{candidates, doubt};
use crate::read::{Budget, Pacer, Wanted, read_if_matching};

request_refusals! {
    DAMAGED_ANSWER = "a shard has sent an answer of an unknown form";
}

const FORBIDDEN: Refusal = Refusal::text(
    "NOPERM TSDB: current user doesn't have read permission to one or more keys that match the specified filter",
);

pub(super) async fn run(call: &mut Call<'_>, request: Request) -> Outcome {
    if call.reach == Reach::Scattered {
        call.scatter(async move |answers, reply| gather(&request, answers, reply).await);
        return Ok(());
    }
    let mut results = Results::new(&request);
    let mut answer = Vec::new();
    let mut budget = Budget::new();
    let mut pacer = Pacer::default();
    for key in candidates(&mut call.db, &request.filter).await? {
        match read(call, &request, &key, &mut budget).await? {
            Some(found) if call.reach == Reach::Part => found.put(&mut answer, &mut pacer).await,
            Some(found) => results.add(found, &mut budget).await?,
            None => {}
        }
        call.db.store().pause().await;
    }
    match call.reach {
        Reach::Part => call.reply.bulk(&answer),
        _ => results.reply(call.reply).await,
    }
    Ok(())
}

/// A list of keys or labels leaves out what the user may not read. A query of samples is refused,
/// because a sum without some series would be wrong.
async fn read(
    call: &mut Call<'_>,
    request: &Request,
    key: &[u8],
    budget: &mut Budget,
) -> Result<Option<Found>> {
    let is_readable = call.frontend.may_use(key, Access::READ);
    let is_listing = matches!(request.wanted(), Wanted::Labels);
    if call.frontend.hides(key) {
        // Its slot has probably moved away.
        doubt(&call.db, key);
        return Ok(None);
    }
    if is_listing && !is_readable {
        return Ok(None);
    }
    let wanted = if is_readable { request.wanted() } else { Wanted::Labels };
    let read = read_if_matching(&mut call.db, key, &request.filter, wanted, budget).await?;
    let Some((labels, rows)) = read else {
        doubt(&call.db, key);
        return Ok(None);
    };
    require(is_readable, FORBIDDEN)?;
    Ok(Some(Found { key: key.to_vec(), labels, rows }))
}

async fn gather(request: &Request, answers: Vec<Vec<u8>>, reply: &mut Reply) -> Outcome {
    let mut results = Results::new(request);
    let mut budget = Budget::new();
    let mut pacer = Pacer::default();
    for answer in answers {
        let mut rest = Fields(&answer);
        while !rest.0.is_empty() {
            let found = Found::take(&mut rest, &mut pacer).await.ok_or(DAMAGED_ANSWER)?;
            budget.spend(found.rows.len() * found.rows.width())?;
            results.add(found, &mut budget).await?;
        }
    }
    results.reply(reply).await;
    Ok(())
}
