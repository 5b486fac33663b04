//! [`Position`]: a point on the earth, its score and its distance from others.

use ferrokit_protocol::refusal::{Refusal, Result};

use super::grid::{Axis, Cell, FINEST_LEVEL, LATITUDES, LONGITUDES};

/// The radius of the sphere on which Redis measures.
pub(super) const EARTH_RADIUS_METERS: f64 = 6_372_797.560_856;

/// A point on the earth that can be indexed.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Position {
    pub(super) longitude: f64,
    pub(super) latitude: f64,
}

impl Position {
    /// The position with these degrees.
    ///
    /// # Errors
    /// If the longitude is beyond ±180, or the latitude beyond ±85.05112878.
    pub fn new(longitude: f64, latitude: f64) -> Result<Self> {
        if longitude.abs() <= LONGITUDES.degrees_max && latitude.abs() <= LATITUDES.degrees_max {
            return Ok(Self { longitude, latitude });
        }
        let text = format!("ERR invalid longitude,latitude pair {longitude:.6},{latitude:.6}");
        Err(Refusal::Text(text.into()))
    }

    /// The position that a score stands for, within half a meter of the one that was stored.
    pub fn from_score(score: f64) -> Self {
        let Cell { column, row } = Cell::with_number(score as u64);
        Self { longitude: LONGITUDES.middle(column), latitude: LATITUDES.middle(row) }
    }

    /// Degrees east.
    pub fn longitude(self) -> f64 {
        self.longitude
    }

    /// Degrees north.
    pub fn latitude(self) -> f64 {
        self.latitude
    }

    /// The score under which a sorted set stores this position.
    pub fn score(self) -> f64 {
        self.cell_number(LATITUDES) as f64
    }

    /// The standard geohash, in ASCII. A score has too few bits for the last letter, which is `0`.
    pub fn geohash(self) -> [u8; 11] {
        const LETTERS: &[u8; 32] = b"0123456789bcdefghjkmnpqrstuvwxyz";
        let bits = self.cell_number(Axis { degrees_max: 90.0 }) >> 2 << 5;
        std::array::from_fn(|index| LETTERS[((bits >> (50 - 5 * index)) % 32) as usize])
    }

    /// The distance along a great circle, by the haversine formula.
    pub fn meters_to(self, other: Self) -> f64 {
        let from = self.latitude.to_radians();
        let to = other.latitude.to_radians();
        let east = ((other.longitude.to_radians() - self.longitude.to_radians()) / 2.0).sin();
        if east == 0.0 {
            return EARTH_RADIUS_METERS * (to - from).abs();
        }
        let north = ((to - from) / 2.0).sin();
        let haversine = north * north + from.cos() * to.cos() * east * east;
        2.0 * EARTH_RADIUS_METERS * haversine.min(1.0).sqrt().asin()
    }

    fn cell_number(self, latitudes: Axis) -> u64 {
        let column = LONGITUDES.index(self.longitude, FINEST_LEVEL);
        Cell { column, row: latitudes.index(self.latitude, FINEST_LEVEL) }.number()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_score_keeps_a_position_within_half_a_meter() {
        for (longitude, latitude) in [(0.0, 0.0), (-70.66, -33.45), (180.0, 85.051_128_78)] {
            let position = Position::new(longitude, latitude).unwrap();
            assert!(Position::from_score(position.score()).meters_to(position) < 0.5);
        }
        assert!(Position::new(0.0, 86.0).is_err() && Position::new(f64::NAN, 0.0).is_err());
    }

    #[test]
    fn geohashes_are_the_standard_ones() {
        assert_eq!(&Position::new(10.407_44, 57.649_11).unwrap().geohash(), b"u4pruydqqv0");
    }
}
