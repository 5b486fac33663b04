//! Geospatial commands: GEOADD, GEOSEARCH and others. An index is a sorted set whose scores are
//! geohashes of 52 bits.

mod grid;
mod polygon;
mod position;
mod shape;

use std::ops::ControlFlow;

use ferrokit_protocol::refusal::{Refusal, Result};
use ferrokit_work::Holding;
use smallvec::SmallVec;

pub use self::polygon::Polygon;
pub use self::position::Position;
pub use self::shape::Shape;
use super::sorted_sets::{AddConditions, Added, Scored};
use crate::algorithms::paced;
use crate::collection::{Collection, End, scored};
use crate::db::Db;
use crate::layout::value::Type;

/// The center of a search is a member that the index lacks.
pub const NO_SUCH_MEMBER: Refusal = Refusal::text("ERR could not decode requested zset member");

/// The center of a search.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Center<'a> {
    /// The position of a member.
    Member(&'a [u8]),
    /// Any position.
    Position(Position),
}

/// The order of the results of a search.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Order {
    /// By ascending distance.
    NearestFirst,
    /// By descending distance.
    FarthestFirst,
}

/// Which members GEOSEARCH returns.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Search<'a> {
    /// The center of the shape.
    pub center: Center<'a>,
    /// The area that is searched.
    pub shape: Shape,
    /// `None` leaves the results unsorted, unless the nearest must be picked for `count_max`.
    pub order: Option<Order>,
    /// The most members to return.
    pub count_max: Option<usize>,
    /// Whether the search ends as soon as it has found `count_max` members.
    pub takes_any: bool,
}

/// A member that a search has found.
#[derive(Debug, Clone, PartialEq)]
pub struct Found {
    /// The member.
    pub member: Vec<u8>,
    /// Its score; see [`Position::from_score`].
    pub score: f64,
    /// Its distance from the center.
    pub distance_meters: f64,
}

/// Where and how the results of a search are stored.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Destination<'a> {
    /// The key that is replaced.
    pub key: &'a [u8],
    /// Makes the scores distances, in a unit of so many meters, instead of positions.
    pub distance_unit_meters: Option<f64>,
    /// Whether the keyspace event is that of GEORADIUS instead of GEOSEARCHSTORE.
    pub is_georadius: bool,
}

/// Every method fails with `WRONG_TYPE` for a key of another type, and with the engine's errors.
impl Db<'_> {
    /// GEOADD.
    pub async fn geo_add(
        &mut self,
        key: &[u8],
        members: &[(&[u8], Position)],
        conditions: AddConditions,
    ) -> Result<Added> {
        let members: SmallVec<[(&[u8], f64); 2]> =
            members.iter().map(|(member, position)| (*member, position.score())).collect();
        self.sorted_set_add(key, &members, conditions).await
    }

    /// GEOPOS and GEOHASH: visits the position of each member in turn, all as of one moment.
    pub async fn geo_positions(
        &mut self,
        key: &[u8],
        members: &[&[u8]],
        visit: &mut (dyn FnMut(Option<Position>) + Send),
    ) -> Result<()> {
        let mut decode = |score: Option<f64>| visit(score.map(Position::from_score));
        self.sorted_set_scores(key, members, &mut decode).await.map(drop)
    }

    /// GEODIST: returns the meters between two members, if both exist.
    pub async fn geo_distance(
        &mut self,
        key: &[u8],
        from: &[u8],
        to: &[u8],
    ) -> Result<Option<f64>> {
        let mut index = self.read_collection(key, Type::SortedSet).await?;
        let from = position_of(&mut index, from).await?;
        let to = position_of(&mut index, to).await?;
        Ok(from.zip(to).map(|(from, to)| from.meters_to(to)))
    }

    /// GEOSEARCH and GEORADIUS. Fails with [`NO_SUCH_MEMBER`] if the key exists without the center.
    pub async fn geo_search(&mut self, key: &[u8], search: Search<'_>) -> Result<Vec<Found>> {
        self.geo_search_within(key, search, None).await
    }

    /// Like [`geo_search`](Self::geo_search), but the members must also be inside a polygon.
    pub async fn geo_search_within(
        &mut self,
        key: &[u8],
        search: Search<'_>,
        polygon: Option<&Polygon>,
    ) -> Result<Vec<Found>> {
        let mut memory = Holding::default();
        let mut index = self.read_collection(key, Type::SortedSet).await?;
        let mut found = find(&mut index, search, polygon, &mut memory).await?;
        // Writers need not wait for the sort.
        drop(index);
        let picks_nearest = search.count_max.is_some() && !search.takes_any;
        if search.order.is_some() || picks_nearest {
            let sign = if search.order == Some(Order::FarthestFirst) { -1.0 } else { 1.0 };
            let place = |it: &Found| scored::ordered(sign * it.distance_meters);
            paced::sort_by(&mut found, |a: &Found, b: &Found| place(a).cmp(&place(b))).await?;
        }
        found.truncate(search.count_max.unwrap_or(usize::MAX));
        Ok(found)
    }

    /// GEOSEARCHSTORE: stores what [`geo_search`](Self::geo_search) finds, and returns how much.
    pub async fn geo_search_into(
        &mut self,
        key: &[u8],
        search: Search<'_>,
        destination: Destination<'_>,
    ) -> Result<usize> {
        self.geo_search_within_into(key, search, None, destination).await
    }

    /// Stores what [`geo_search_within`](Self::geo_search_within) finds, and returns how much.
    pub async fn geo_search_within_into(
        &mut self,
        key: &[u8],
        search: Search<'_>,
        polygon: Option<&Polygon>,
        destination: Destination<'_>,
    ) -> Result<usize> {
        let mut scope = self.begin(self.key_set([key, destination.key])).await;
        let mut db = self.within(&mut scope);
        let found = db.geo_search_within(key, search, polygon).await?;
        let unit = destination.distance_unit_meters;
        let members: Vec<Scored> = found
            .into_iter()
            .map(|it| (it.member, unit.map_or(it.score, |unit| it.distance_meters / unit)))
            .collect();
        let event = if destination.is_georadius { "georadiusstore" } else { "geosearchstore" };
        let len = db.store_sorted_set(destination.key, members, event).await?;
        self.commit(scope).await?;
        Ok(len)
    }
}

async fn position_of(index: &mut Collection<'_>, member: &[u8]) -> Result<Option<Position>> {
    Ok(scored::score_of(index, member).await?.map(Position::from_score))
}

/// Returns the members inside the shape, unsorted.
async fn find(
    index: &mut Collection<'_>,
    search: Search<'_>,
    polygon: Option<&Polygon>,
    memory: &mut Holding,
) -> Result<Vec<Found>> {
    if !index.exists() {
        return Ok(Vec::new());
    }
    let center = match search.center {
        Center::Member(member) => position_of(index, member).await?.ok_or(NO_SUCH_MEMBER)?,
        Center::Position(position) => position,
    };
    let enough = search.count_max.filter(|_| search.takes_any).unwrap_or(usize::MAX);
    let mut found = Vec::new();
    let shape = search.shape;
    for scores in polygon.map_or_else(|| shape.cover(center), Polygon::cover) {
        let mut check = |member: &[u8], score: f64| {
            if score >= scores.end || found.len() >= enough {
                return ControlFlow::Break(());
            }
            let point = Position::from_score(score);
            if polygon.is_none_or(|it| it.contains(point))
                && let Some(distance_meters) = shape.distance_inside(center, point)
            {
                found.push(Found { member: memory.copy(member), score, distance_meters });
            }
            ControlFlow::Continue(())
        };
        let first = scored::count_below(index, scores.start).await?;
        scored::visit_while(index, first..usize::MAX, End::Front, &mut check).await?;
    }
    Ok(found)
}
