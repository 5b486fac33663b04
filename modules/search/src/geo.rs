//! Places on the earth, as documents and queries write them.

use ferrokit_module::Result;
use ferrokit_module::geo::Position;

use crate::refusals::{self, shown};
use crate::words::parse_number;

/// Reads `longitude,latitude`.
pub(crate) fn parse_position(text: &[u8]) -> Option<Position> {
    let (longitude, latitude) = str::from_utf8(text).ok()?.trim().split_once([',', ' '])?;
    let degrees = |text: &str| parse_number(text.trim().as_bytes());
    Position::new(degrees(longitude)?, degrees(latitude)?).ok()
}

/// The area of a query.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Circle {
    pub(crate) center: Position,
    pub(crate) radius_meters: f64,
}

impl Circle {
    pub(crate) fn new([longitude, latitude, radius]: [f64; 3], unit: &[u8]) -> Result<Self> {
        let meters = match &*unit.to_ascii_lowercase() {
            b"m" => 1.0,
            b"km" => 1000.0,
            b"mi" => 1609.34,
            b"ft" => 0.3048,
            _ => return Err(refusals::invalid_unit(shown(unit))),
        };
        if radius <= 0.0 || !radius.is_finite() {
            return Err(refusals::INVALID_RADIUS);
        }
        let center = Position::new(longitude, latitude);
        let center = center.map_err(|_| refusals::INVALID_POSITION)?;
        Ok(Self { center, radius_meters: radius * meters })
    }
}
