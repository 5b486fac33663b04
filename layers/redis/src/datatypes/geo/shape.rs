//! [`Shape`]: the area of a search, and the cells that cover it.
//!
//! An unsorted search returns its members cell by cell. So the size of the cells and their order
//! are those that Redis chooses.

use std::ops::Range;

use super::grid::{Axis, Cell, FINEST_LEVEL, LATITUDES, LONGITUDES, neighbour};
use super::position::{EARTH_RADIUS_METERS, Position};

const HALF_EQUATOR_METERS: f64 = 20_037_726.37;
/// Steps to the east and to the north from the cell of the center, in the order of the search.
const STEPS: [(i32, i32); 9] =
    [(0, 0), (0, 1), (0, -1), (1, 0), (-1, 0), (1, 1), (-1, 1), (1, -1), (-1, -1)];

/// An area around a center.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Shape {
    /// A circle.
    Circle {
        /// The longest distance from the center.
        radius_meters: f64,
    },
    /// A rectangle.
    Rectangle {
        /// Its extent from west to east.
        width_meters: f64,
        /// Its extent from south to north.
        height_meters: f64,
    },
}

impl Shape {
    /// Returns the meters from the center to a point, if the point is inside.
    pub(super) fn distance_inside(self, center: Position, point: Position) -> Option<f64> {
        match self {
            Self::Circle { radius_meters } => {
                Some(center.meters_to(point)).filter(|meters| *meters <= radius_meters)
            }
            Self::Rectangle { width_meters, height_meters } => {
                let corner = Position { latitude: point.latitude, ..center };
                let is_inside = corner.meters_to(center) <= height_meters / 2.0
                    && point.meters_to(corner) <= width_meters / 2.0;
                is_inside.then(|| center.meters_to(point))
            }
        }
    }

    /// Returns the scores of up to nine cells that cover the shape.
    pub fn cover(self, center: Position) -> Vec<Range<f64>> {
        let (half_width, half_height, radius) = match self {
            Self::Circle { radius_meters } => (radius_meters, radius_meters, radius_meters),
            Self::Rectangle { width_meters: width, height_meters: height } => {
                (width / 2.0, height / 2.0, width.hypot(height) / 2.0)
            }
        };
        let reach = (half_height / EARTH_RADIUS_METERS).to_degrees();
        let rows = Extent { axis: LATITUDES, center: center.latitude, reach };
        // The shape spans the most longitudes at its edge towards the pole.
        let narrowing = (center.latitude.abs() + reach).to_radians().cos();
        let reach = (half_width / EARTH_RADIUS_METERS / narrowing).to_degrees();
        let columns = Extent { axis: LONGITUDES, center: center.longitude, reach };

        let mut level = level_for(radius, center.latitude);
        if level > 1 && (rows.exceeds_neighbours(level) || columns.exceeds_neighbours(level)) {
            level -= 1;
        }
        let mut cover = Vec::with_capacity(STEPS.len());
        for (east, north) in STEPS {
            let cell = Cell { column: columns.index(east, level), row: rows.index(north, level) };
            let is_needed = level == 1 || columns.enters(east, level) && rows.enters(north, level);
            if is_needed && !cover.contains(&cell.scores(level)) {
                cover.push(cell.scores(level));
            }
        }
        cover
    }
}

/// Returns the level whose cells are a few times as wide as a radius.
fn level_for(radius_meters: f64, latitude: f64) -> u32 {
    let is_short =
        |doublings: &u32| radius_meters * f64::from(1_u32 << *doublings) < HALF_EQUATOR_METERS;
    let doublings = (0..u32::BITS).take_while(is_short).count() as u32;
    let for_narrow_cells = u32::from(latitude.abs() > 66.0) + u32::from(latitude.abs() > 80.0);
    doublings.saturating_sub(1 + for_narrow_cells).clamp(1, FINEST_LEVEL)
}

/// The degrees that a shape covers on one axis: `reach` to each side of `center`.
struct Extent {
    axis: Axis,
    center: f64,
    reach: f64,
}

impl Extent {
    /// The column or row that is `step` away from the center's.
    fn index(&self, step: i32, level: u32) -> u32 {
        neighbour(self.axis.index(self.center, level), step, level)
    }

    fn span(&self, step: i32, level: u32) -> Range<f64> {
        self.axis.span(self.index(step, level), level)
    }

    fn exceeds_neighbours(&self, level: u32) -> bool {
        self.center - self.reach < self.span(-1, level).start
            || self.center + self.reach > self.span(1, level).end
    }

    fn enters(&self, step: i32, level: u32) -> bool {
        match step {
            ..0 => self.center - self.reach <= self.span(0, level).start,
            0 => true,
            1.. => self.center + self.reach >= self.span(0, level).end,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_point_inside_is_in_exactly_one_cell() {
        let places = [(179.9, 1.0), (-179.9, 1.1), (0.01, 0.01), (-0.01, -0.01), (18.9, 69.6)];
        let places = places.map(|(east, north)| Position::new(east, north).unwrap());
        for center in places {
            for point in places {
                let shape = Shape::Circle { radius_meters: center.meters_to(point) + 1.0 };
                assert!(shape.distance_inside(center, point).is_some());
                let cover = shape.cover(center);
                assert_eq!(cover.iter().filter(|it| it.contains(&point.score())).count(), 1);
            }
        }
    }
}
