//! What the pictures share. They have no background, so their colours suit light and dark pages.
//! Each element gets a line, which keeps the diffs of a picture readable.

use std::fmt::Display;

use crate::report::markup::{Attribute, Markup, at};

const WIDTH: u32 = 690;
pub(super) const GREY: &str = "#797f87";
pub(super) const BLUE: &str = "#3987d6";
pub(super) const ORANGE: &str = "#d9772b";

pub(super) const BOLD: Attribute<'static> = ("font-weight", &"bold");
pub(super) const CENTRED: Attribute<'static> = ("text-anchor", &"middle");
pub(super) const FLUSH_RIGHT: Attribute<'static> = ("text-anchor", &"end");

pub(super) fn document(title: &str, height: f64, inside: impl FnOnce(&mut Markup)) -> String {
    let view = format!("0 0 {WIDTH} {height}");
    let attributes: &[Attribute<'_>] = &[
        ("xmlns", &"http://www.w3.org/2000/svg"),
        ("width", &WIDTH),
        ("height", &height),
        ("viewBox", &view),
        ("role", &"img"),
        ("font-family", &"Helvetica, Arial, sans-serif"),
        ("font-size", &13),
        ("fill", &GREY),
    ];
    let mut out = Markup::default();
    out.element("svg", attributes, |out| {
        out.raw("\n<!-- Drawn by `ferrokit-bench pictures`. -->\n");
        out.leaf("title", &[], title);
        out.raw("\n");
        inside(out);
    });
    out.raw("\n");
    out.into_text()
}

pub(super) fn text(out: &mut Markup, x: f64, y: f64, style: &[Attribute<'_>], words: impl Display) {
    let position: &[Attribute<'_>] = &[("x", &at(x)), ("y", &at(y))];
    out.leaf("text", &[position, style].concat(), words);
    out.raw("\n");
}

pub(super) fn line(out: &mut Markup, points: &[(f64, f64)], colour: &str, width: f64) {
    let points: Vec<String> = points.iter().map(|(x, y)| format!("{x:.1},{y:.1}")).collect();
    let points = points.join(" ");
    let attributes: &[Attribute<'_>] =
        &[("points", &points), ("fill", &"none"), ("stroke", &colour), ("stroke-width", &width)];
    out.shape("polyline", attributes);
    out.raw("\n");
}

pub(super) fn dot(out: &mut Markup, x: f64, y: f64, colour: &str) {
    out.shape("circle", &[("cx", &at(x)), ("cy", &at(y)), ("r", &3.5), ("fill", &colour)]);
    out.raw("\n");
}
