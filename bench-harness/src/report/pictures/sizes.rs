//! The plot of the ratio over the value size, with a panel for each sweep.

use ferrokit_engine::Result;

use super::invalid;
use super::results::{Point, Results, Setting};
use super::svg::{self, BLUE, BOLD, CENTRED, FLUSH_RIGHT, GREY, ORANGE};
use crate::report::axis::{Axis, Scale, bounds};
use crate::report::markup::Markup;
use crate::report::words::{bytes, count};

const HEAD_HEIGHT: f64 = 44.0;
const PANEL_HEIGHT: f64 = 268.0;
/// From the top of a panel to the bottom of its plot. The figures stand below that.
const PLOT_BOTTOM: f64 = 182.0;
const PLOT_HEIGHT: f64 = 150.0;
const PLOT_LEFT: f64 = 70.0;
const PLOT_RIGHT: f64 = 688.0;
/// Leaves room for the figures of the first and the last size.
const INSET: f64 = 55.0;
const ROW_HEIGHT: f64 = 17.0;

/// Points that differ in the size of their values, in its order.
type Sweep<'a> = &'a [(&'a Setting, &'a Point)];

pub(super) fn draw(results: &Results) -> Result<String> {
    let points: Vec<_> = results.points.iter().collect();
    let driving = |setting: &Setting| (setting.pipeline, setting.connections);
    let sweeps = points.chunk_by(|one, other| driving(one.0) == driving(other.0));
    let sweeps: Vec<Sweep<'_>> = sweeps.filter(|sweep| sweep.len() > 1).rev().collect();
    sweeps.iter().copied().try_for_each(check_loads)?;
    let drawn = sweeps.concat();
    let sizes = bounds(drawn.iter().map(|(setting, _)| setting.value_bytes as f64));
    let sizes = sizes.ok_or_else(|| invalid("the plot needs a run with several --value-size"))?;
    // The panels share their axes, so that they can be compared by eye.
    let sizes = Axis::marked("", Scale::Log, sizes, Vec::new());
    let ratios = ratio_axis(drawn.iter().map(|(_, point)| *point));
    let top_of = |panel: usize| HEAD_HEIGHT + PANEL_HEIGHT * panel as f64;
    let title = "The server's throughput relative to its peers, by the size of values";
    Ok(svg::document(title, top_of(sweeps.len()), |out| {
        svg::text(out, 0.0, 14.0, &[BOLD], &results.title);
        let key = "Thin lines are loads. The thick line is their geometric mean, with the spread \
                   of the rounds. 1× = the peer.";
        svg::text(out, 0.0, 32.0, &[], key);
        for (number, sweep) in sweeps.iter().enumerate() {
            let panel = Panel { sweep, top: top_of(number), sizes: &sizes, ratios: &ratios };
            panel.draw_frame(out);
            panel.draw_lines(out);
            panel.draw_points(out);
        }
    }))
}

/// A line through the means of different loads would show a trend that is not there.
fn check_loads(sweep: Sweep<'_>) -> Result<()> {
    let (first, expected) = sweep[0];
    match sweep.iter().find(|(_, point)| point.loads.keys().ne(expected.loads.keys())) {
        Some((other, _)) => Err(invalid(format!("{other} has other loads than {first}"))),
        None => Ok(()),
    }
}

/// Half and twice the peer's speed are always on it, equally far from 1×.
fn ratio_axis<'a>(points: impl Iterator<Item = &'a Point>) -> Axis {
    let mut ratios = Vec::new();
    for point in points {
        ratios.extend(point.loads.values().copied());
        ratios.extend([point.mean.by_round.min, point.mean.by_round.max]);
    }
    let low = ratios.iter().copied().fold(0.5, f64::min);
    let high = ratios.iter().copied().fold(2.0, f64::max);
    let powers = (-6..=6).map(|power| 2_f64.powi(power));
    let marks = powers.filter(|mark| (low..=high).contains(mark));
    let marks = marks.map(|mark| (mark, format!("{mark}×"))).collect();
    Axis::marked("", Scale::Log, (low, high), marks)
}

struct Panel<'a> {
    sweep: Sweep<'a>,
    top: f64,
    sizes: &'a Axis,
    ratios: &'a Axis,
}

impl Panel<'_> {
    fn x(&self, setting: &Setting) -> f64 {
        let place = self.sizes.place(setting.value_bytes as f64).unwrap_or_default();
        PLOT_LEFT + INSET + place * (PLOT_RIGHT - PLOT_LEFT - 2.0 * INSET)
    }

    fn y(&self, ratio: f64) -> f64 {
        self.top + PLOT_BOTTOM - PLOT_HEIGHT * self.ratios.place(ratio).unwrap_or_default()
    }

    /// Where a row of figures stands.
    fn row(&self, number: usize) -> f64 {
        self.top + PLOT_BOTTOM + 20.0 + ROW_HEIGHT * number as f64
    }

    fn draw_frame(&self, out: &mut Markup) {
        let (Setting { pipeline, connections, .. }, point) = self.sweep[0];
        let plural = if *connections == 1 { "" } else { "s" };
        let loads = point.loads.len();
        let title = format!("{loads} loads, pipeline {pipeline}, {connections} connection{plural}");
        svg::text(out, 0.0, self.top + 16.0, &[BOLD], title);
        for (mark, label) in &self.ratios.marks {
            let y = self.y(*mark);
            let width = if *mark == 1.0 { 1.5 } else { 0.2 };
            svg::line(out, &[(PLOT_LEFT, y), (PLOT_RIGHT, y)], GREY, width);
            svg::text(out, PLOT_LEFT - 8.0, y + 4.0, &[FLUSH_RIGHT], label);
        }
        for (number, name) in ["value", "records", "mean", "worst"].into_iter().enumerate() {
            svg::text(out, PLOT_LEFT - 8.0, self.row(number), &[FLUSH_RIGHT], name);
        }
    }

    fn curve(&self, ratio: impl Fn(&Point) -> f64) -> Vec<(f64, f64)> {
        self.sweep.iter().map(|(setting, point)| (self.x(setting), self.y(ratio(point)))).collect()
    }

    fn draw_lines(&self, out: &mut Markup) {
        let (_, first) = self.sweep[0];
        for load in first.loads.keys() {
            svg::line(out, &self.curve(|point| point.loads[load]), GREY, 0.5);
        }
        svg::line(out, &self.curve(|point| point.mean.of_medians), BLUE, 3.0);
    }

    fn draw_points(&self, out: &mut Markup) {
        for (setting, point) in self.sweep {
            let x = self.x(setting);
            svg::text(out, x, self.row(0), &[CENTRED], bytes(setting.value_bytes as f64));
            svg::text(out, x, self.row(1), &[CENTRED], count(point.records as f64));
            let mean = point.mean.of_medians;
            let spread = point.mean.by_round;
            svg::line(out, &[(x, self.y(spread.min)), (x, self.y(spread.max))], BLUE, 1.5);
            svg::dot(out, x, self.y(mean), BLUE);
            svg::text(out, x, self.row(2), &[CENTRED, ("fill", &BLUE)], format!("{mean:.2}×"));
            if let Some((load, ratio)) = point.loads.iter().min_by(|a, b| a.1.total_cmp(b.1)) {
                let label = format!("{} {ratio:.2}×", load.to_uppercase());
                svg::dot(out, x, self.y(*ratio), ORANGE);
                svg::text(
                    out,
                    x,
                    self.row(3),
                    &[CENTRED, ("fill", &ORANGE), ("font-size", &11)],
                    label,
                );
            }
        }
    }
}
