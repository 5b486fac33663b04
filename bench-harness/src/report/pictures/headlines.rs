//! [`Headlines`]: the bars of the README's picture.

use ferrokit_engine::Result;
use serde::Deserialize;

use super::results::{Results, Setting};
use super::svg::{self, BLUE, BOLD, CENTRED, FLUSH_RIGHT, GREY, ORANGE};
use super::{invalid, read_file};
use crate::report::markup::Markup;
use crate::report::words::bytes;

const BARS_LEFT: f64 = 210.0;
const LONGEST_BAR: f64 = 430.0;
const TITLE_HEIGHT: f64 = 24.0;
const ROW_HEIGHT: f64 = 18.0;

/// The file `headlines.json`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Headlines {
    server: Vec<Choice>,
    quoted: Vec<Quotation>,
}

/// Selects a ratio of the results.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Choice {
    /// `None` selects the geometric mean.
    load: Option<String>,
    pipeline: usize,
    connections: usize,
    value_bytes: usize,
}

/// Figures that are copied from a page of the manual.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Quotation {
    title: String,
    source: String,
    bars: Vec<(String, f64)>,
}

struct Group<'a> {
    title: &'a str,
    source: &'a str,
    bars: Vec<Bar>,
}

struct Bar {
    label: String,
    ratio: f64,
    shown: String,
}

impl Headlines {
    pub(super) fn read(path: &str) -> Result<Self> {
        let text = read_file(path)?;
        serde_json::from_str(&text).map_err(|error| invalid(error.to_string()).with_file(path))
    }

    pub(super) fn draw(&self, results: &Results) -> Result<String> {
        let bars = self.server.iter().map(|choice| choice.bar(results)).collect::<Result<_>>()?;
        let mut groups =
            vec![Group { title: &results.title, source: "results/server.jsonl", bars }];
        for quotation in &self.quoted {
            groups.push(quotation.group()?);
        }
        let ratios = groups.iter().flat_map(|group| &group.bars).map(|bar| bar.ratio);
        let unit = LONGEST_BAR / ratios.fold(1.0, f64::max);
        let height = groups.iter().map(Group::height).sum::<f64>() + ROW_HEIGHT;
        Ok(svg::document("ferrokit's throughput relative to its peers", height, |out| {
            let mut top = 0.0;
            for group in &groups {
                out.element("g", &[], |out| group.draw(out, top, unit));
                top += group.height();
            }
            svg::text(out, BARS_LEFT + unit, top + 12.0, &[CENTRED], "1× = the peer");
        }))
    }
}

impl Choice {
    fn bar(&self, results: &Results) -> Result<Bar> {
        let Self { pipeline, connections, value_bytes, .. } = *self;
        let setting = Setting { pipeline, connections, value_bytes };
        let missing = |what: &str| invalid(format!("headlines.json needs {what} with {setting}"));
        let point = results.points.get(&setting).ok_or_else(|| missing("a run"))?;
        let ratio = match &self.load {
            Some(load) => *point.loads.get(load).ok_or_else(|| missing(load))?,
            None => point.mean.of_medians,
        };
        let name = match &self.load {
            Some(load) => load.to_uppercase(),
            None => format!("{} loads", point.loads.len()),
        };
        let label = format!("{name}, pipeline {pipeline}, {}", bytes(value_bytes as f64));
        Ok(Bar { label, ratio, shown: format!("{ratio:.2}×") })
    }
}

impl Quotation {
    fn group(&self) -> Result<Group<'_>> {
        let mut bars = Vec::new();
        for (label, ratio) in &self.bars {
            if *ratio <= 0.0 {
                return Err(invalid(format!(
                    "headlines.json: the ratio of {label} is not above 0"
                )));
            }
            // Further digits would claim a precision that the source does not have.
            bars.push(Bar { label: label.clone(), ratio: *ratio, shown: format!("{ratio}×") });
        }
        Ok(Group { title: &self.title, source: &self.source, bars })
    }
}

impl Group<'_> {
    fn height(&self) -> f64 {
        TITLE_HEIGHT + ROW_HEIGHT * self.bars.len() as f64
    }

    /// `unit` is the length of a bar of 1×.
    fn draw(&self, out: &mut Markup, top: f64, unit: f64) {
        out.leaf("desc", &[], format!("Source: {}", self.source));
        svg::text(out, 0.0, top + 14.0, &[BOLD], self.title);
        let peer = BARS_LEFT + unit;
        for (row, bar) in self.bars.iter().enumerate() {
            let y = top + TITLE_HEIGHT + 5.0 + ROW_HEIGHT * row as f64;
            let end = BARS_LEFT + unit * bar.ratio;
            let colour = if bar.ratio < 1.0 { ORANGE } else { BLUE };
            svg::text(out, BARS_LEFT - 8.0, y + 4.0, &[FLUSH_RIGHT], &bar.label);
            svg::line(out, &[(BARS_LEFT, y), (end, y)], colour, 14.0);
            // The peer's line would cross the figure of a short bar.
            svg::text(out, end.max(peer) + 6.0, y + 4.0, &[], &bar.shown);
        }
        svg::line(out, &[(peer, top + 19.0), (peer, top + self.height() - 3.0)], GREY, 2.0);
    }
}
