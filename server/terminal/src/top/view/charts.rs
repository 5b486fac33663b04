//! The sparklines. Each column is one sample, the latest at the right, and the top is the peak.

use ratatui::Frame;
use ratatui::layout::Rect;
use ratatui::style::{Color, Stylize};
use ratatui::widgets::{RenderDirection, Sparkline};

use super::{panel, units};
use crate::top::figures::Rates;
use crate::top::state::State;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Chart {
    Commands,
    Latency,
    Network,
    Cpu,
}

impl Chart {
    fn look(self) -> (&'static str, Color) {
        match self {
            Self::Commands => ("Commands", panel::ACCENT),
            Self::Latency => ("Latency p99", Color::Magenta),
            Self::Network => ("Network", Color::Blue),
            Self::Cpu => ("CPU", Color::Green),
        }
    }

    fn value(self, rates: &Rates) -> Option<f64> {
        match self {
            Self::Commands => rates.commands,
            Self::Latency => rates.p99_us.map(|micros| micros as f64),
            Self::Network => Some(rates.bytes_in? + rates.bytes_out?),
            Self::Cpu => rates.busy_cores,
        }
    }

    fn format(self, value: f64) -> String {
        match self {
            Self::Commands => units::count(value) + "/s",
            Self::Latency => units::micros(value),
            Self::Network => units::bytes(value) + "/s",
            Self::Cpu => units::percent(value),
        }
    }
}

pub(super) fn draw(frame: &mut Frame<'_>, area: Rect, chart: Chart, state: &State) {
    let (title, colour) = chart.look();
    let block = panel::block(title);
    let missing = panel::info(state).err().or_else(|| match &state.activity {
        None => Some(panel::WAITING.to_owned()),
        Some(activity) => activity.latency_missing.clone().filter(|_| chart == Chart::Latency),
    });
    if let Some(reason) = missing {
        let inner = panel::open(frame, area, block);
        return panel::explain(frame, inner, &reason);
    }
    let Rect { width, height, .. } = block.inner(area);
    let samples = state.history.iter().take(usize::from(width));
    let values: Vec<_> = samples.map(|rates| chart.value(rates.as_ref()?)).collect();
    let peak = values.iter().flatten().copied().reduce(f64::max);
    let latest = values.first().copied().flatten().map(|value| chart.format(value));
    let footer = peak.map(|peak| format!("peak {}", chart.format(peak))).unwrap_or_default();
    let block = block
        .title(panel::caption(&units::or_dash(latest)).fg(colour).bold().right_aligned())
        .title_bottom(panel::caption(&footer).dim().right_aligned());
    // A row has eight steps. The lowest is drawn even for zero, so that only a gap is blank.
    let steps = u64::from(height) * 8;
    let scale = |value: f64| ((value / peak.unwrap_or(1.0) * steps as f64).round() as u64).max(1);
    let sparkline = Sparkline::default()
        .data(values.iter().map(|value| value.map(scale)))
        .max(steps)
        .direction(RenderDirection::RightToLeft)
        .fg(colour);
    let inner = panel::open(frame, area, block);
    frame.render_widget(sparkline, inner);
}
