//! [`Summary`]: one figure of all loads, relative to the best peer in each.

use std::fmt::Write;

use super::figures::{Figure, Sense};
use crate::ratio::{Ratio, TableRatio, geometric_mean, median};
use crate::table::shown;

/// The values of a load: by server, then by round.
pub(super) struct Row {
    pub(super) load: &'static str,
    pub(super) values: Vec<Vec<f64>>,
}

pub(super) struct Summary<'a> {
    pub(super) figure: &'a Figure,
    /// The servers.
    pub(super) names: Vec<&'a str>,
    /// Those that the others are compared with.
    pub(super) peers: Vec<usize>,
    pub(super) rows: Vec<Row>,
}

impl Summary<'_> {
    /// The servers that get a ratio.
    pub(super) fn compared(&self) -> Vec<usize> {
        let others = (0..self.names.len()).filter(|server| !self.peers.contains(server));
        others.filter(|_| !self.peers.is_empty()).collect()
    }

    /// The peer with the best median. The best of each round would be the luckiest.
    pub(super) fn best_peer(&self, row: &Row) -> Option<usize> {
        let medians =
            self.peers.iter().filter_map(|peer| Some((*peer, median(&row.values[*peer])?)));
        let best = match self.figure.sense {
            Sense::Gain => medians.max_by(|a, b| a.1.total_cmp(&b.1)),
            Sense::Cost | Sense::Time => medians.min_by(|a, b| a.1.total_cmp(&b.1)),
        };
        best.map(|(peer, _)| peer)
    }

    /// The numerators and the denominators of a server's ratios.
    fn terms<'r>(&self, row: &'r Row, server: usize) -> Option<(&'r [f64], &'r [f64])> {
        let own = &row.values[server];
        let peer = &row.values[self.best_peer(row)?];
        Some(if self.figure.sense == Sense::Time { (peer, own) } else { (own, peer) })
    }

    pub(super) fn ratio(&self, row: &Row, server: usize) -> Option<TableRatio> {
        let (numerators, denominators) = self.terms(row, server)?;
        TableRatio::of(numerators, denominators)
    }

    /// The geometric mean of the loads' ratios. Its spread is that of the rounds' means.
    /// Loads without a ratio in each round, such as reads in a table of log bytes, are left out.
    pub(super) fn geometric_mean(&self, server: usize) -> Option<TableRatio> {
        let mut of_loads = Vec::new();
        let mut by_load: Vec<Vec<f64>> = Vec::new();
        for row in &self.rows {
            let (numerators, denominators) = self.terms(row, server)?;
            let ratios: Vec<f64> =
                numerators.iter().zip(denominators).map(|(a, b)| a / b).collect();
            if ratios.iter().all(|ratio| ratio.is_normal()) {
                of_loads.push(self.ratio(row, server)?);
                by_load.push(ratios);
            }
        }
        let rounds = by_load.iter().map(Vec::len).min()?;
        let of_round = |round: usize| geometric_mean(by_load.iter().map(|ratios| ratios[round]));
        let by_round = Ratio {
            median: geometric_mean(of_loads.iter().map(|ratio| ratio.by_round.median)),
            min: (0..rounds).map(of_round).fold(f64::INFINITY, f64::min),
            max: (0..rounds).map(of_round).fold(0.0, f64::max),
            rounds,
        };
        let of_medians = geometric_mean(of_loads.iter().map(|ratio| ratio.of_medians));
        Some(TableRatio { of_medians, by_round })
    }

    /// The load in which a server compares worst.
    fn worst(&self, server: usize) -> Option<(&'static str, f64)> {
        let of_row = |row: &Row| Some((row.load, self.ratio(row, server)?.of_medians));
        let ratios = self.rows.iter().filter_map(of_row);
        match self.figure.sense {
            Sense::Cost => ratios.max_by(|a, b| a.1.total_cmp(&b.1)),
            Sense::Gain | Sense::Time => ratios.min_by(|a, b| a.1.total_cmp(&b.1)),
        }
    }

    pub(super) fn table(&self) -> String {
        let compared = self.compared();
        let mut header = vec!["load".to_owned()];
        header.extend(self.names.iter().map(|name| (*name).to_owned()));
        header.extend(compared.iter().map(|server| format!("ratio of {}", self.names[*server])));
        let mut lines = vec![header];
        for row in &self.rows {
            let cell = |value: f64| format!("{value:.0$}", self.figure.decimals);
            let mut cells = vec![row.load.to_owned()];
            cells.extend(
                row.values.iter().map(|it| median(it).map_or_else(|| "-".to_owned(), cell)),
            );
            cells.extend(compared.iter().map(|server| ratio_cell(self.ratio(row, *server))));
            lines.push(cells);
        }
        if self.rows.len() > 1 && !compared.is_empty() {
            let mut cells = vec!["geometric mean".to_owned()];
            cells.resize(1 + self.names.len(), String::new());
            cells.extend(compared.iter().map(|server| ratio_cell(self.geometric_mean(*server))));
            lines.push(cells);
        }
        format!("{}\n{}", self.title(), aligned(&lines))
    }

    fn title(&self) -> String {
        let legend = match self.figure.sense {
            _ if self.compared().is_empty() => "",
            Sense::Time => "; speed relative to the fastest peer (min-max), higher is better",
            Sense::Gain => "; ratio to the best peer (min-max), higher is better",
            Sense::Cost => "; ratio to the best peer (min-max), lower is better",
        };
        format!("{}{legend}", self.figure.title)
    }
}

/// The geometric mean and the worst load at each size of values. `None` without several sizes, or
/// without a peer.
pub(super) fn table_of_sizes(by_size: &[(usize, Summary<'_>)]) -> Option<String> {
    let (_, first) = by_size.first()?;
    let compared = first.compared();
    if by_size.len() == 1 || compared.is_empty() {
        return None;
    }
    let mut header = vec!["value bytes".to_owned()];
    for &server in &compared {
        header.push(format!("geometric mean of {}", first.names[server]));
        header.push("worst load".to_owned());
    }
    let mut lines = vec![header];
    for (value_bytes, summary) in by_size {
        let mut cells = vec![value_bytes.to_string()];
        for &server in &compared {
            cells.push(ratio_cell(summary.geometric_mean(server)));
            cells.push(match summary.worst(server) {
                Some((load, ratio)) => format!("{load} {ratio:.2}"),
                None => "-".to_owned(),
            });
        }
        lines.push(cells);
    }
    Some(format!("{}\n{}", first.title(), aligned(&lines)))
}

fn ratio_cell(ratio: Option<TableRatio>) -> String {
    ratio.map_or_else(|| "-".to_owned(), shown)
}

/// Lines of equally many cells: the first column to the left, the others to the right.
fn aligned(lines: &[Vec<String>]) -> String {
    let mut out = String::new();
    for cells in lines {
        for (column, cell) in cells.iter().enumerate() {
            let width = lines.iter().map(|cells| cells[column].len()).max().unwrap_or(0);
            let _ = match column {
                0 => write!(out, "{cell:width$}"),
                _ => write!(out, "  {cell:>width$}"),
            };
        }
        out.push('\n');
    }
    out
}

#[cfg(test)]
mod tests {
    use super::super::figures::Measure;
    use super::*;

    fn summary(measure: Measure) -> Summary<'static> {
        let rows = vec![
            // The second peer has one lucky round.
            Row {
                load: "a",
                values: vec![vec![1.0, 2.0, 1.0], vec![8.0, 8.0, 16.0], vec![2.0, 20.0, 20.0]],
            },
            Row { load: "b", values: vec![vec![4.0; 3], vec![9.0; 3], vec![2.0; 3]] },
            Row { load: "nothing", values: vec![vec![0.0; 3]; 3] },
        ];
        Summary {
            figure: &measure.figures()[0],
            names: vec!["ours", "p", "q"],
            peers: vec![1, 2],
            rows,
        }
    }

    #[test]
    fn each_load_is_compared_with_its_best_peer_round_by_round() {
        let cpu = summary(Measure::Cpu);
        assert_eq!(cpu.best_peer(&cpu.rows[0]), Some(1));
        assert_eq!(cpu.best_peer(&cpu.rows[1]), Some(2));
        assert_eq!(shown(cpu.ratio(&cpu.rows[0], 0).unwrap()), "8.00 (4.00-16.00)");
        assert_eq!(shown(cpu.geometric_mean(0).unwrap()), "2.00 (1.41-2.83)");
        assert!(cpu.table().contains("2.00 (1.41-2.83)"), "{}", cpu.table());

        let log = summary(Measure::Log);
        assert_eq!(shown(log.geometric_mean(0).unwrap()), "0.50 (0.35-0.71)");
        assert_eq!(log.ratio(&log.rows[2], 0), None);

        let rate = summary(Measure::Throughput);
        assert_eq!(rate.best_peer(&rate.rows[0]), Some(2));
        assert_eq!(rate.ratio(&rate.rows[0], 0).unwrap().by_round.median, 0.1);
    }

    #[test]
    fn each_size_has_its_mean_and_its_worst_load() {
        let mut large = summary(Measure::Cpu);
        large.rows[0].values[0] = vec![64.0, 64.0, 128.0];
        let table = table_of_sizes(&[(16, summary(Measure::Cpu)), (4096, large)]).unwrap();
        let words: Vec<&str> = table.lines().skip(2).flat_map(str::split_whitespace).collect();
        assert_eq!(words.join(" "), "16 2.00 (1.41-2.83) b 0.50 4096 0.25 (0.25-0.25) a 0.12");
        assert_eq!(summary(Measure::Log).worst(0), Some(("b", 2.0)));
        assert_eq!(table_of_sizes(&[(16, summary(Measure::Cpu))]), None);
    }

    #[test]
    fn the_printed_ratio_is_that_of_the_printed_medians() {
        // The rounds' ratios are 2, 1.5 and 2.
        let values = vec![vec![1.0, 4.0, 5.0], vec![2.0, 6.0, 10.0], vec![9.0; 3]];
        let mut cpu = summary(Measure::Cpu);
        cpu.rows[0].values = values;
        let table = cpu.table();
        assert!(table.contains("4.000  6.000  9.000  1.50 (1.50-2.00)"), "{table}");
        // The other load has 0.5.
        assert!(table.ends_with("0.87 (0.87-1.00)\n"), "{table}");
    }
}
