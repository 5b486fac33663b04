//! The names of all functions and aggregates.

use std::f64::consts;
use std::ops::RangeInclusive;

use super::aggregates::{Collection, Percentile, Spread, Sum};
use super::conversions::{self, Target};
use super::temporal::{self, Units};
use super::{
    Accumulator, Aggregate, Function, arithmetic, entities, expect, geometry, json, lists, numbers,
    regexes, strings,
};
use crate::graph::Side;
use crate::value::TemporalKind::{Date, DateTime, LocalDateTime, LocalTime, Time};
use crate::{Graph, Result, Value};

/// A function that is called with any arguments.
macro_rules! total {
    ($name:literal, $arguments:expr, $call:expr) => {
        Function { name: $name, arguments: $arguments, is_random: false, call: $call }
    };
}

/// A function that gives null if its first argument is null.
macro_rules! strict {
    ($name:literal, $arguments:expr, $call:expr) => {
        total!($name, $arguments, |graph, arguments| {
            let call: fn(&mut dyn Graph, &[Value]) -> Result<Value> = $call;
            match arguments {
                [Value::Null, ..] => Ok(Value::Null),
                _ => call(graph, arguments),
            }
        })
    };
}

/// A function that reads the clock at each call.
macro_rules! realtime {
    ($name:literal, $kind:expr) => {
        Function {
            is_random: true,
            ..strict!($name, 0..=1, |graph, it| temporal::realtime($kind, graph, it))
        }
    };
}

/// All functions of one row.
pub static FUNCTIONS: &[Function] = &[
    // Any value
    total!("coalesce", 1..=usize::MAX, conversions::coalesce),
    total!("exists", 1..=1, |_, it| Ok((!it[0].is_null()).into())),
    total!("typeOf", 1..=1, |_, it| Ok(it[0].type_name().into())),
    // The executor delays its result by one call.
    Function { is_random: true, ..total!("prev", 1..=1, |_, it| Ok(it[0].clone())) },
    strict!("toJSON", 1..=1, json::to_json),
    strict!("toBoolean", 1..=1, |graph, it| Target::Boolean.convert(graph, &it[0])),
    strict!("toBooleanOrNull", 1..=1, |graph, it| Target::Boolean.convert_or_null(graph, &it[0])),
    strict!("toBooleanList", 1..=1, |graph, it| Target::Boolean.convert_list(graph, &it[0])),
    strict!("toFloat", 1..=1, |graph, it| Target::Float.convert(graph, &it[0])),
    strict!("toFloatOrNull", 1..=1, |graph, it| Target::Float.convert_or_null(graph, &it[0])),
    strict!("toFloatList", 1..=1, |graph, it| Target::Float.convert_list(graph, &it[0])),
    strict!("toInteger", 1..=1, |graph, it| Target::Integer.convert(graph, &it[0])),
    strict!("toIntegerOrNull", 1..=1, |graph, it| Target::Integer.convert_or_null(graph, &it[0])),
    strict!("toIntegerList", 1..=1, |graph, it| Target::Integer.convert_list(graph, &it[0])),
    strict!("toString", 1..=1, |graph, it| Target::String.convert(graph, &it[0])),
    strict!("toStringOrNull", 1..=1, |graph, it| Target::String.convert_or_null(graph, &it[0])),
    strict!("toStringList", 1..=1, |graph, it| Target::String.convert_list(graph, &it[0])),
    // Nodes, edges and paths
    strict!("id", 1..=1, entities::id),
    strict!("labels", 1..=1, |graph, it| entities::label_list(graph, expect::node(&it[0])?)),
    strict!("hasLabels", 2..=2, entities::has_labels),
    strict!("type", 1..=1, entities::kind),
    strict!("keys", 1..=1, entities::keys),
    strict!("properties", 1..=1, entities::properties),
    strict!("indegree", 1..=usize::MAX, |graph, it| entities::degree(graph, Side::Incoming, it)),
    strict!("outdegree", 1..=usize::MAX, |graph, it| entities::degree(graph, Side::Outgoing, it)),
    strict!("startNode", 1..=1, |_, it| Ok(expect::edge(&it[0])?.source.into())),
    strict!("endNode", 1..=1, |_, it| Ok(expect::edge(&it[0])?.target.into())),
    strict!("nodes", 1..=1, entities::nodes),
    strict!("relationships", 1..=1, entities::relationships),
    strict!("length", 1..=1, entities::length),
    // Lists
    strict!("head", 1..=1, lists::head),
    strict!("last", 1..=1, lists::last),
    strict!("tail", 1..=1, lists::tail),
    strict!("size", 1..=1, lists::size),
    strict!("isEmpty", 1..=1, lists::is_empty),
    strict!("reverse", 1..=1, lists::reverse),
    total!("range", 2..=3, lists::range),
    strict!("list.dedup", 1..=1, lists::dedup),
    strict!("list.sort", 1..=2, lists::sort),
    strict!("list.remove", 2..=3, lists::remove),
    strict!("list.insert", 3..=4, lists::insert),
    strict!("list.insertListElements", 3..=4, lists::insert_all),
    // Strings
    strict!("left", 2..=2, strings::left),
    strict!("right", 2..=2, strings::right),
    strict!("substring", 2..=3, strings::substring),
    strict!("replace", 3..=3, strings::replace),
    strict!("split", 2..=2, strings::split),
    strict!("string.join", 1..=2, strings::join),
    strict!("intern", 1..=1, strings::intern),
    strict!("trim", 1..=1, |graph, it| Ok(strings::read(graph, &it[0])?.trim().into())),
    strict!("lTrim", 1..=1, |graph, it| Ok(strings::read(graph, &it[0])?.trim_start().into())),
    strict!("rTrim", 1..=1, |graph, it| Ok(strings::read(graph, &it[0])?.trim_end().into())),
    strict!("toLower", 1..=1, |graph, it| Ok(strings::read(graph, &it[0])?.to_lowercase().into())),
    strict!("toUpper", 1..=1, |graph, it| Ok(strings::read(graph, &it[0])?.to_uppercase().into())),
    total!("string.matchRegEx", 2..=2, regexes::find_all),
    strict!("string.replaceRegEx", 2..=3, regexes::replace_all),
    Function { is_random: true, ..total!("randomUUID", 0..=0, strings::random_uuid) },
    // Numbers
    strict!("abs", 1..=1, numbers::abs),
    strict!("sign", 1..=1, numbers::sign),
    strict!("ceil", 1..=1, |_, it| numbers::whole(&it[0], f64::ceil)),
    strict!("floor", 1..=1, |_, it| numbers::whole(&it[0], f64::floor)),
    strict!("round", 1..=1, |_, it| numbers::whole(&it[0], f64::round)),
    strict!("sqrt", 1..=1, |_, it| Ok(expect::number(&it[0])?.sqrt().into())),
    strict!("exp", 1..=1, |_, it| Ok(expect::number(&it[0])?.exp().into())),
    strict!("log", 1..=1, |_, it| Ok(expect::number(&it[0])?.ln().into())),
    strict!("log10", 1..=1, |_, it| Ok(expect::number(&it[0])?.log10().into())),
    strict!("sin", 1..=1, |_, it| Ok(expect::number(&it[0])?.sin().into())),
    strict!("cos", 1..=1, |_, it| Ok(expect::number(&it[0])?.cos().into())),
    strict!("tan", 1..=1, |_, it| Ok(expect::number(&it[0])?.tan().into())),
    strict!("cot", 1..=1, |_, it| Ok(expect::number(&it[0])?.tan().recip().into())),
    strict!("asin", 1..=1, |_, it| Ok(expect::number(&it[0])?.asin().into())),
    strict!("acos", 1..=1, |_, it| Ok(expect::number(&it[0])?.acos().into())),
    strict!("atan", 1..=1, |_, it| Ok(expect::number(&it[0])?.atan().into())),
    strict!("degrees", 1..=1, |_, it| Ok(expect::number(&it[0])?.to_degrees().into())),
    strict!("radians", 1..=1, |_, it| Ok(expect::number(&it[0])?.to_radians().into())),
    strict!("haversin", 1..=1, |_, it| Ok(geometry::haversine(expect::number(&it[0])?).into())),
    strict!("atan2", 2..=2, |_, it| arithmetic::of_floats(&it[0], &it[1], f64::atan2)),
    strict!("pow", 2..=2, |_, it| arithmetic::of_floats(&it[0], &it[1], f64::powf)),
    total!("e", 0..=0, |_, _| Ok(consts::E.into())),
    total!("pi", 0..=0, |_, _| Ok(consts::PI.into())),
    Function { is_random: true, ..total!("rand", 0..=0, numbers::random) },
    // Points and vectors
    strict!("point", 1..=1, geometry::point),
    strict!("distance", 2..=2, geometry::distance),
    strict!("vecf32", 1..=1, geometry::vector),
    strict!("vec.euclideanDistance", 2..=2, geometry::euclidean_distance),
    strict!("vec.cosineDistance", 2..=2, geometry::cosine_distance),
    // Dates, times and durations
    total!("timestamp", 0..=0, |graph, _| Ok(graph.now_millis().into())),
    strict!("date", 0..=1, |graph, it| temporal::moment(Date, graph, it)),
    strict!("date.transaction", 0..=1, |graph, it| temporal::now(Date, graph, it)),
    strict!("date.statement", 0..=1, |graph, it| temporal::now(Date, graph, it)),
    realtime!("date.realtime", Date),
    strict!("date.truncate", 2..=3, |_, it| temporal::truncate(Date, it)),
    strict!("localtime", 0..=1, |graph, it| temporal::moment(LocalTime, graph, it)),
    strict!("localtime.transaction", 0..=1, |graph, it| temporal::now(LocalTime, graph, it)),
    strict!("localtime.statement", 0..=1, |graph, it| temporal::now(LocalTime, graph, it)),
    realtime!("localtime.realtime", LocalTime),
    strict!("localtime.truncate", 2..=3, |_, it| temporal::truncate(LocalTime, it)),
    strict!("time", 0..=1, |graph, it| temporal::moment(Time, graph, it)),
    strict!("time.transaction", 0..=1, |graph, it| temporal::now(Time, graph, it)),
    strict!("time.statement", 0..=1, |graph, it| temporal::now(Time, graph, it)),
    realtime!("time.realtime", Time),
    strict!("time.truncate", 2..=3, |_, it| temporal::truncate(Time, it)),
    strict!("localdatetime", 0..=1, |graph, it| temporal::moment(LocalDateTime, graph, it)),
    strict!("localdatetime.transaction", 0..=1, |graph, it| temporal::now(
        LocalDateTime,
        graph,
        it
    )),
    strict!("localdatetime.statement", 0..=1, |graph, it| temporal::now(LocalDateTime, graph, it)),
    realtime!("localdatetime.realtime", LocalDateTime),
    strict!("localdatetime.truncate", 2..=3, |_, it| temporal::truncate(LocalDateTime, it)),
    strict!("datetime", 0..=1, |graph, it| temporal::moment(DateTime, graph, it)),
    strict!("datetime.transaction", 0..=1, |graph, it| temporal::now(DateTime, graph, it)),
    strict!("datetime.statement", 0..=1, |graph, it| temporal::now(DateTime, graph, it)),
    realtime!("datetime.realtime", DateTime),
    strict!("datetime.truncate", 2..=3, |_, it| temporal::truncate(DateTime, it)),
    strict!("datetime.fromEpoch", 2..=2, temporal::from_epoch),
    strict!("datetime.fromEpochMillis", 1..=1, temporal::from_epoch_millis),
    strict!("duration", 1..=1, temporal::duration),
    strict!("duration.between", 2..=2, |_, it| temporal::between(Units::All, it)),
    strict!("duration.inMonths", 2..=2, |_, it| temporal::between(Units::Months, it)),
    strict!("duration.inDays", 2..=2, |_, it| temporal::between(Units::Days, it)),
    strict!("duration.inSeconds", 2..=2, |_, it| temporal::between(Units::Seconds, it)),
];

/// All functions of many rows.
pub static AGGREGATES: &[Aggregate] = &[
    aggregate("count", 1..=1, || Accumulator::Count(0)),
    aggregate("sum", 1..=1, || Accumulator::Sum(Sum::default())),
    aggregate("avg", 1..=1, || Accumulator::Average(Sum::default())),
    aggregate("min", 1..=1, || Accumulator::Least(Value::Null)),
    aggregate("max", 1..=1, || Accumulator::Greatest(Value::Null)),
    aggregate("collect", 1..=1, || Accumulator::Collect(Collection::default())),
    aggregate("stDev", 1..=1, || Accumulator::SampleDeviation(Spread::default())),
    aggregate("stDevP", 1..=1, || Accumulator::Deviation(Spread::default())),
    aggregate("percentileDisc", 2..=2, || Accumulator::Discrete(Percentile::default())),
    aggregate("percentileCont", 2..=2, || Accumulator::Continuous(Percentile::default())),
];

const fn aggregate(
    name: &'static str,
    arguments: RangeInclusive<usize>,
    begin: fn() -> Accumulator,
) -> Aggregate {
    Aggregate { name, arguments, begin }
}
