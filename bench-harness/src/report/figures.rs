//! The tables of named figures, with a row for each figure and peer.

use super::data::{Moment, ratio_of};
use super::input::{Better, FigureRecord};
use super::tables::Table;
use crate::ratio::median;
use crate::table::shown;

/// A figure, with the number of the process that has measured it.
type Line = (usize, FigureRecord);

/// The tables as Markdown, without their titles.
pub(crate) fn markdown(lines: &[Line]) -> String {
    tables(lines).iter().map(|(_, table)| table.markdown()).collect()
}

/// A title and a table for each benchmark.
pub(super) fn tables(lines: &[Line]) -> Vec<(String, Table)> {
    let head = ["figure", "median", "compared with", "its median", "ratio (min-max)"];
    let mut tables = Vec::new();
    for (benchmark, lines) in grouped(lines.iter().collect(), |it| &it.benchmark) {
        let mut table = Table { head: head.map(str::to_owned).to_vec(), rows: Vec::new() };
        for (figure, lines) in grouped(lines, |it| &it.figure) {
            let (peers, own): (Vec<&Line>, _) = lines.into_iter().partition(|(_, it)| it.is_peer);
            if peers.is_empty() {
                table.rows.push(row(figure, &own, "", &[]));
            }
            for (peer, theirs) in grouped(peers, |it| &it.subject) {
                table.rows.push(row(figure, &own, peer, &theirs));
            }
        }
        tables.push((benchmark.to_owned(), table));
    }
    tables
}

/// The groups are in the order of their first lines.
fn grouped(lines: Vec<&Line>, name_of: fn(&FigureRecord) -> &str) -> Vec<(&str, Vec<&Line>)> {
    let mut groups: Vec<(&str, Vec<&Line>)> = Vec::new();
    for line in lines {
        let name = name_of(&line.1);
        match groups.iter_mut().find(|(other, _)| *other == name) {
            Some((_, group)) => group.push(line),
            None => groups.push((name, vec![line])),
        }
    }
    groups
}

fn row(figure: &str, own: &[&Line], peer: &str, theirs: &[&Line]) -> Vec<String> {
    let ratio = match own.first().map(|(_, it)| it.better) {
        Some(Better::Higher) => ratio_of(&values(own), &values(theirs)),
        // Not by way of speeds: with an even number of rounds, their median is not that of the times.
        Some(Better::Lower) => ratio_of(&values(theirs), &values(own)),
        Some(Better::Unranked) | None => None,
    };
    let ratio = ratio.map(shown).unwrap_or_default();
    let own = if theirs.is_empty() { middle(own) + &spread(own) } else { middle(own) };
    vec![figure.to_owned(), own, peer.to_owned(), middle(theirs), ratio]
}

fn values(lines: &[&Line]) -> Vec<(Moment, f64)> {
    lines.iter().map(|(process, it)| ((*process, it.round), it.value)).collect()
}

fn middle(lines: &[&Line]) -> String {
    let values: Vec<f64> = lines.iter().map(|(_, it)| it.value).collect();
    median(&values).map(rounded).unwrap_or_default()
}

/// The least and the greatest value, for a figure that has no ratio to show its spread.
fn spread(lines: &[&Line]) -> String {
    let values = lines.iter().map(|(_, it)| it.value);
    let min = values.clone().fold(f64::INFINITY, f64::min);
    let max = values.fold(f64::NEG_INFINITY, f64::max);
    if min < max { format!(" ({}-{})", rounded(min), rounded(max)) } else { String::new() }
}

fn rounded(value: f64) -> String {
    match value {
        _ if value >= 100.0 || value.fract() == 0.0 => format!("{value:.0}"),
        1.0.. => format!("{value:.3}"),
        _ => format!("{value:.4}"),
    }
}
