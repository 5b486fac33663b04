//! [`Request`]: the arguments of GEOSEARCH, GEORADIUS and their variants.

use ferrokit_module::geo::{Center, Destination, Order, Polygon, Position, Search, Shape};
use ferrokit_module::{Call, Outcome, Refusal, shown};

const UNITS_METERS: [(&str, f64); 4] =
    [("m", 1.0), ("km", 1000.0), ("ft", 0.3048), ("mi", 1609.34)];

/// The commands that search. Those with `_RO` have the same form as those without.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Form {
    Radius,
    RadiusByMember,
    Search,
    SearchStore,
}

impl Form {
    fn is_georadius(self) -> bool {
        matches!(self, Self::Radius | Self::RadiusByMember)
    }
}

/// Whether the options STORE and STOREDIST may name a destination.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Store {
    Allowed,
    #[default]
    Refused,
}

/// The arguments that are parsed so far.
#[derive(Default)]
pub(crate) struct Request<'c> {
    pub(crate) center: Option<Center<'c>>,
    shape: Option<Shape>,
    pub(crate) polygon: Option<Polygon>,
    pub(crate) unit_meters: f64,
    order: Option<Order>,
    count_max: Option<usize>,
    takes_any: bool,
    pub(crate) shows_distance: bool,
    pub(crate) shows_score: bool,
    pub(crate) shows_position: bool,
    destination: Option<&'c [u8]>,
    stores_distance: bool,
    store: Store,
}

impl<'c> Request<'c> {
    pub(crate) fn new(store: Store) -> Self {
        Self { store, ..Self::default() }
    }

    pub(crate) fn parse(&mut self, call: &Call<'c>, form: Form) -> Result<Search<'c>, Refusal> {
        let first_option = match form {
            Form::Radius => {
                self.center = Some(Center::Position(position(call, 2)?));
                self.circle(call, 4)?;
                6
            }
            Form::RadiusByMember => {
                self.center = Some(Center::Member(call.args.at(2)));
                self.circle(call, 3)?;
                5
            }
            Form::Search => 2,
            Form::SearchStore => {
                self.destination = Some(call.args.at(1));
                3
            }
        };
        self.options(call, form, first_option)
    }

    /// Parses GEORADIUSBYMEMBER again. As in Redis, its radius may be wrong if the key is absent.
    pub(crate) fn parse_without_radius(&mut self, call: &Call<'c>) -> Result<Search<'c>, Refusal> {
        // The circle is empty, in case another client creates the key meanwhile.
        self.shape = Some(Shape::Circle { radius_meters: -1.0 });
        self.options(call, Form::RadiusByMember, 5)
    }

    /// How many facts the reply has beside each member.
    pub(crate) fn details(&self) -> usize {
        usize::from(self.shows_distance)
            + usize::from(self.shows_score)
            + usize::from(self.shows_position)
    }

    pub(crate) fn destination(&self, form: Form) -> Option<Destination<'c>> {
        Some(Destination {
            key: self.destination?,
            distance_unit_meters: self.stores_distance.then_some(self.unit_meters),
            is_georadius: form.is_georadius(),
        })
    }

    fn options(
        &mut self,
        call: &Call<'c>,
        form: Form,
        mut next: usize,
    ) -> Result<Search<'c>, Refusal> {
        while next < call.args.len() {
            next += 1 + self.option(call, form, next)?;
        }
        if self.destination.is_some() && self.details() > 0 {
            let what =
                if form.is_georadius() { "STORE option in GEORADIUS" } else { "GEOSEARCHSTORE" };
            let details = "WITHDIST, WITHHASH and WITHCOORD options";
            return Err(Refusal::Text(
                format!("ERR {what} is not compatible with {details}").into(),
            ));
        }
        let missing = |what: &str| {
            let name = shown(call.args.at(0));
            Refusal::Text(format!("ERR exactly one of {what} can be specified for {name}").into())
        };
        let center = self.center.ok_or_else(|| missing("FROMMEMBER or FROMLONLAT"))?;
        let shape = self.shape.ok_or_else(|| missing("BYRADIUS and BYBOX"))?;
        let Self { order, count_max, takes_any, .. } = *self;
        if takes_any && count_max.is_none() {
            return Err(Refusal::text("ERR the ANY argument requires COUNT argument"));
        }
        Ok(Search { center, shape, order, count_max, takes_any })
    }

    /// Parses one option, and returns how many values it has.
    fn option(&mut self, call: &Call<'c>, form: Form, index: usize) -> Result<usize, Refusal> {
        let is = |word: &str| call.args.is(index, word);
        let has_value = index + 1 < call.args.len();
        let names_destination = self.store == Store::Allowed;
        if is("withdist") {
            self.shows_distance = true;
        } else if is("withhash") {
            self.shows_score = true;
        } else if is("withcoord") {
            self.shows_position = true;
        } else if is("any") {
            self.takes_any = true;
        } else if is("asc") {
            self.order = Some(Order::NearestFirst);
        } else if is("desc") {
            self.order = Some(Order::FarthestFirst);
        } else if is("storedist") && form == Form::SearchStore {
            self.stores_distance = true;
        } else if is("count") && has_value {
            let count =
                usize::try_from(call.args.integer(index + 1)?).ok().filter(|count| *count > 0);
            self.count_max = Some(count.ok_or(Refusal::text("ERR COUNT must be > 0"))?);
            return Ok(1);
        } else if (is("store") || is("storedist")) && has_value && names_destination {
            self.destination = call.args.get(index + 1);
            self.stores_distance = is("storedist");
            return Ok(1);
        } else if form.is_georadius() {
            return Err(Refusal::SYNTAX);
        } else {
            return self.area_option(call, index);
        }
        Ok(0)
    }

    /// Parses a center or a shape of GEOSEARCH. Each may be repeated, but only in the same kind.
    fn area_option(&mut self, call: &Call<'c>, index: usize) -> Result<usize, Refusal> {
        let is = |word: &str, values: usize| {
            call.args.is(index, word) && index + values < call.args.len()
        };
        if self.polygon.is_some() {
            Err(Refusal::SYNTAX)
        } else if is("bypolygon", 2) && self.center.is_none() && self.shape.is_none() {
            self.polygon(call, index + 1)
        } else if is("frommember", 1) && !matches!(self.center, Some(Center::Position(_))) {
            self.center = Some(Center::Member(call.args.at(index + 1)));
            Ok(1)
        } else if is("fromlonlat", 2) && !matches!(self.center, Some(Center::Member(_))) {
            self.center = Some(Center::Position(position(call, index + 1)?));
            Ok(2)
        } else if is("byradius", 2) && !matches!(self.shape, Some(Shape::Rectangle { .. })) {
            self.circle(call, index + 1).map(|()| 2)
        } else if is("bybox", 3) && !matches!(self.shape, Some(Shape::Circle { .. })) {
            self.rectangle(call, index + 1).map(|()| 3)
        } else {
            Err(Refusal::SYNTAX)
        }
    }

    /// Returns how many arguments it has.
    fn polygon(&mut self, call: &Call<'_>, first: usize) -> Result<usize, Refusal> {
        const TOO_FEW: Refusal =
            Refusal::text("ERR GEOSEARCH BYPOLYGON must have at least 3 vertices");
        let given = (call.args.len() - first - 1) / 2;
        let count = usize::try_from(call.args.integer(first)?).ok();
        let count = count.filter(|count| *count <= given).ok_or(TOO_FEW)?;
        let vertices = (0..count).map(|vertex| position(call, first + 1 + 2 * vertex));
        let polygon = Polygon::new(vertices.collect::<Result<_, _>>()?).ok_or(TOO_FEW)?;
        self.center = Some(Center::Position(polygon.center()));
        self.shape = Some(Shape::Circle { radius_meters: f64::INFINITY });
        self.unit_meters = 1.0;
        self.polygon = Some(polygon);
        Ok(1 + 2 * count)
    }

    fn circle(&mut self, call: &Call<'_>, first: usize) -> Outcome {
        let radius = number(call, first, Refusal::text("ERR need numeric radius"))?;
        if radius < 0.0 {
            return Err(Refusal::text("ERR radius cannot be negative"));
        }
        self.unit_meters = unit_meters(call, first + 1)?;
        self.shape = Some(Shape::Circle { radius_meters: radius * self.unit_meters });
        Ok(())
    }

    fn rectangle(&mut self, call: &Call<'_>, first: usize) -> Outcome {
        let width = number(call, first, Refusal::text("ERR need numeric width"))?;
        let height = number(call, first + 1, Refusal::text("ERR need numeric height"))?;
        if width < 0.0 || height < 0.0 {
            return Err(Refusal::text("ERR height or width cannot be negative"));
        }
        self.unit_meters = unit_meters(call, first + 2)?;
        let width_meters = width * self.unit_meters;
        let height_meters = height * self.unit_meters;
        self.shape = Some(Shape::Rectangle { width_meters, height_meters });
        Ok(())
    }
}

/// Parses a longitude and the latitude behind it.
pub(crate) fn position(call: &Call<'_>, first: usize) -> Result<Position, Refusal> {
    let degrees = |index| number(call, index, Refusal::NOT_A_FLOAT);
    Position::new(degrees(first)?, degrees(first + 1)?)
}

/// Returns the length of the unit that an argument names.
pub(crate) fn unit_meters(call: &Call<'_>, index: usize) -> Result<f64, Refusal> {
    let unit = UNITS_METERS.into_iter().find(|(name, _)| call.args.is(index, name));
    Ok(unit.ok_or(Refusal::text("ERR unsupported unit provided. please use M, KM, FT, MI"))?.1)
}

fn number(call: &Call<'_>, index: usize, refusal: Refusal) -> Result<f64, Refusal> {
    call.args.float(index).map_err(|_| refusal)
}
