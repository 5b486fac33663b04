//! Geospatial indexes: GEOADD, GEODIST, GEOSEARCH and others.

mod request;
mod rows;

use ferrokit_redis::geo::{Center, Found, NO_SUCH_MEMBER, Position};
use ferrokit_redis::sorted_sets::AddConditions;
use smallvec::SmallVec;

use self::request::{Form, Request, position, unit_meters};
pub(super) use self::rows::ROWS;
use super::{Context, Outcome, Refusal};
use crate::resp::Reply;

async fn add(cx: &mut Context<'_>) -> Outcome {
    let is_option = |index: &usize| ["nx", "xx", "ch"].iter().any(|word| cx.is(*index, word));
    let first = (2..cx.args.len()).find(|index| !is_option(index)).ok_or(Refusal::SYNTAX)?;
    let has = |word: &str| (2..first).any(|index| cx.is(index, word));
    let (if_absent, if_present, counts_changed) = (has("nx"), has("xx"), has("ch"));
    if !(cx.args.len() - first).is_multiple_of(3) || if_absent && if_present {
        return Err(Refusal::SYNTAX);
    }
    let mut members = SmallVec::<[(&[u8], Position); 2]>::new();
    for index in (first..cx.args.len()).step_by(3) {
        members.push((cx.args.at(index + 2), position(cx, index)?));
    }
    let conditions = AddConditions { if_absent, if_present, ..AddConditions::default() };
    let added = cx.db.geo_add(cx.args.at(1), &members, conditions).await?;
    cx.reply.count(if counts_changed { added.changed } else { added.new });
    Ok(())
}

/// GEOPOS and GEOHASH.
async fn locate(cx: &mut Context<'_>, write: fn(&mut Reply, Option<Position>)) -> Outcome {
    let members = cx.rest(2);
    cx.reply.array(members.len());
    cx.db.geo_positions(cx.args.at(1), &members, &mut |position| write(cx.reply, position)).await
}

async fn distance(cx: &mut Context<'_>) -> Outcome {
    let unit = match cx.args.len() {
        4 => 1.0,
        5 => unit_meters(cx, 4)?,
        _ => return Err(Refusal::SYNTAX),
    };
    match cx.db.geo_distance(cx.args.at(1), cx.args.at(2), cx.args.at(3)).await? {
        Some(meters) => write_distance(cx.reply, meters / unit),
        None => cx.reply.null(),
    }
    Ok(())
}

async fn search(cx: &mut Context<'_>, form: Form) -> Outcome {
    let key = cx.args.at(if form == Form::SearchStore { 2 } else { 1 });
    let mut request = Request::default();
    let search = match request.parse(cx, form) {
        Ok(search) => search,
        Err(refusal) => {
            if check_index(cx, key, request.center).await? || form != Form::RadiusByMember {
                return Err(refusal);
            }
            request.parse_without_radius(cx)?
        }
    };
    if let Some(destination) = request.destination(form) {
        cx.reply.count(cx.db.geo_search_into(key, search, destination).await?);
    } else {
        let found = cx.db.geo_search(key, search).await?;
        cx.reply.array(found.len());
        found.iter().for_each(|found| write_found(cx.reply, found, &request));
    }
    Ok(())
}

/// Looks for the errors that Redis reports before a wrong argument: a wrong type, and an unknown
/// member among the earlier arguments. Returns whether the key exists.
async fn check_index(
    cx: &mut Context<'_>,
    key: &[u8],
    center: Option<Center<'_>>,
) -> Result<bool, Refusal> {
    let Some(Center::Member(member)) = center else {
        return Ok(cx.db.sorted_set_len(key).await? > 0);
    };
    let mut score = None;
    let exists = cx.db.sorted_set_scores(key, &[member], &mut |it| score = it).await?;
    if exists && score.is_none() { Err(NO_SUCH_MEMBER) } else { Ok(exists) }
}

fn write_found(reply: &mut Reply, found: &Found, request: &Request<'_>) {
    if request.details() > 0 {
        reply.array(1 + request.details());
    }
    reply.bulk(&found.member);
    if request.shows_distance {
        write_distance(reply, found.distance_meters / request.unit_meters);
    }
    if request.shows_score {
        reply.integer(found.score as i64);
    }
    if request.shows_position {
        write_position(reply, Some(Position::from_score(found.score)));
    }
}

/// Writes a string with four decimals, in both protocols.
fn write_distance(reply: &mut Reply, distance: f64) {
    let scaled = (distance * 10_000.0).round_ties_even() as u64;
    reply.bulk(format!("{}.{:04}", scaled / 10_000, scaled % 10_000).as_bytes());
}

fn write_position(reply: &mut Reply, position: Option<Position>) {
    let Some(position) = position else { return reply.null_array() };
    reply.array(2);
    for degrees in [position.longitude(), position.latitude()] {
        reply.printed_double(format!("{degrees:.17}").trim_end_matches('0').trim_end_matches('.'));
    }
}

fn write_geohash(reply: &mut Reply, position: Option<Position>) {
    match position {
        Some(position) => reply.bulk(&position.geohash()),
        None => reply.null(),
    }
}
