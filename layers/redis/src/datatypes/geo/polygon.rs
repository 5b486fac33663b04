//! [`Polygon`]: the area of Valkey's `GEOSEARCH ... BYPOLYGON`.

use std::ops::{Range, RangeInclusive};

use super::grid::{Axis, Cell, FINEST_LEVEL, LATITUDES, LONGITUDES};
use super::position::Position;

/// A cover has at most so many columns, and so many rows.
const COVER_WIDTH: u32 = 3;

/// An area whose edges are straight on a map of longitudes and latitudes.
#[derive(Debug, Clone, PartialEq)]
pub struct Polygon {
    vertices: Vec<Position>,
}

impl Polygon {
    /// `None` for fewer than three vertices.
    pub fn new(vertices: Vec<Position>) -> Option<Self> {
        (vertices.len() >= 3).then_some(Self { vertices })
    }

    /// The point of the earth above the mean of the vertices.
    pub fn center(&self) -> Position {
        let mut sum = [0.0; 3];
        for vertex in &self.vertices {
            let longitude = vertex.longitude.to_radians();
            let latitude = vertex.latitude.to_radians();
            sum[0] += latitude.cos() * longitude.cos();
            sum[1] += latitude.cos() * longitude.sin();
            sum[2] += latitude.sin();
        }
        let [x, y, z]: [f64; 3] = sum;
        Position { longitude: y.atan2(x).to_degrees(), latitude: z.atan2(x.hypot(y)).to_degrees() }
    }

    /// Whether the way from a point to the east crosses an odd number of edges.
    pub(super) fn contains(&self, point: Position) -> bool {
        let is_crossed = |(from, to): &(&Position, &Position)| {
            let spans_latitude = (from.latitude > point.latitude) != (to.latitude > point.latitude);
            let share = (point.latitude - from.latitude) / (to.latitude - from.latitude);
            spans_latitude
                && point.longitude < from.longitude + share * (to.longitude - from.longitude)
        };
        let edges = self.vertices.iter().zip(self.vertices.iter().cycle().skip(1));
        edges.filter(is_crossed).count() % 2 == 1
    }

    /// Returns the scores of up to nine cells that cover the polygon.
    pub(super) fn cover(&self) -> Vec<Range<f64>> {
        let mut level = FINEST_LEVEL;
        let mut columns = self.extent(LONGITUDES, Position::longitude);
        let mut rows = self.extent(LATITUDES, Position::latitude);
        while [&columns, &rows].iter().any(|it| it.end() - it.start() >= COVER_WIDTH) {
            level -= 1;
            columns = columns.start() / 2..=columns.end() / 2;
            rows = rows.start() / 2..=rows.end() / 2;
        }
        let cells = columns.flat_map(|column| rows.clone().map(move |row| Cell { column, row }));
        cells.map(|cell| cell.scores(level)).collect()
    }

    /// Its columns or rows at the finest level.
    fn extent(&self, axis: Axis, degrees: fn(Position) -> f64) -> RangeInclusive<u32> {
        let indexes = self.vertices.iter().map(|it| axis.index(degrees(*it), FINEST_LEVEL));
        indexes.clone().min().unwrap_or(0)..=indexes.max().unwrap_or(0)
    }
}
