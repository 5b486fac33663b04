//! Counters and gauges of an engine.

/// One figure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stat {
    /// The name: `noun_unit` in snake case (`log_bytes`, `cache_hits`).
    pub name: &'static str,
    /// The value at the moment of the call.
    pub value: u64,
}

/// The figures of an engine at one moment.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Stats {
    entries: Vec<Stat>,
    labels: Vec<(&'static str, String)>,
}

impl Stats {
    /// Creates an empty set of figures.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a figure.
    pub fn push(&mut self, name: &'static str, value: u64) -> &mut Self {
        self.entries.push(Stat { name, value });
        self
    }

    /// Adds a text, such as the name of the thing that a figure is about.
    pub fn push_label(&mut self, name: &'static str, text: impl Into<String>) -> &mut Self {
        self.labels.push((name, text.into()));
        self
    }

    /// Returns the text of that name.
    pub fn label(&self, name: &str) -> Option<&str> {
        self.labels.iter().find(|(of, _)| *of == name).map(|(_, text)| &text[..])
    }

    /// Returns the figure of that name.
    pub fn get(&self, name: &str) -> Option<u64> {
        self.entries.iter().find(|stat| stat.name == name).map(|stat| stat.value)
    }

    /// Returns all figures, in the engine's order.
    pub fn iter(&self) -> impl Iterator<Item = Stat> + '_ {
        self.entries.iter().copied()
    }
}
