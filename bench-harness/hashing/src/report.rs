//! The figures of all rounds, and their table.

use std::collections::BTreeMap;

use crate::Result;

pub(crate) const HEAD: &str =
    "| workload | dash, M/s | fastest peer, M/s | ratio |\n|---|---:|---:|---:|";

/// For each subject and name, one figure from each round.
#[derive(Default)]
pub(crate) struct Figures(BTreeMap<(String, String), Vec<f64>>);

impl Figures {
    /// Notes what a run has printed.
    pub(crate) fn note(&mut self, subject: &str, output: &str) -> Result<()> {
        for (name, figure) in output.lines().filter_map(|line| line.split_once('\t')) {
            self.0.entry((subject.to_owned(), name.to_owned())).or_default().push(figure.parse()?);
        }
        Ok(())
    }

    fn rounds(&self, subject: &str, name: &str) -> &[f64] {
        &self.0[&(subject.to_owned(), name.to_owned())]
    }

    pub(crate) fn median(&self, subject: &str, name: &str) -> f64 {
        sorted(self.rounds(subject, name).iter().copied())[self.rounds(subject, name).len() / 2]
    }

    /// Compares a workload of dash with the workload `of_peers` of the peer that is fastest in it.
    pub(crate) fn row(
        &self,
        (dash, workload): (&str, &str),
        peers: &[&str],
        of_peers: &str,
    ) -> String {
        let rate = |peer: &str| self.median(peer, of_peers);
        let fastest =
            peers.iter().max_by(|a, b| rate(a).total_cmp(&rate(b))).expect("there is a peer");
        let rounds = self.rounds(dash, workload).iter().zip(self.rounds(fastest, of_peers));
        let ratios = sorted(rounds.map(|(own, peer)| own / peer));
        format!(
            "| {workload} | {:.3} | {} {:.3} | {:.2} ({:.2} to {:.2}) |",
            self.median(dash, workload) / 1e6,
            fastest.split(':').next().unwrap_or(fastest),
            rate(fastest) / 1e6,
            ratios[ratios.len() / 2],
            ratios[0],
            ratios[ratios.len() - 1]
        )
    }
}

fn sorted(figures: impl Iterator<Item = f64>) -> Vec<f64> {
    let mut figures: Vec<f64> = figures.collect();
    figures.sort_by(f64::total_cmp);
    figures
}
