//! [`Found`]: what a query has read of one series, and its form in the answer of a shard.
//!
//! ```text
//! answer = (key labels width (8) count (8) (timestamp (8) value (8)*)*)*
//! ```

use crate::fields::{Fields, Put};
use crate::labels::Labels;
use crate::read::{Aggregation, Pacer, Rows};

pub(super) struct Found {
    pub(super) key: Vec<u8>,
    pub(super) labels: Labels,
    pub(super) rows: Rows,
}

impl Found {
    pub(super) async fn put(&self, answer: &mut Vec<u8>, pacer: &mut Pacer) {
        answer.put_string(&self.key);
        answer.put_string(self.labels.stored());
        answer.put_u64(self.rows.width() as u64);
        answer.put_u64(self.rows.len() as u64);
        for (timestamp, values) in self.rows.iter() {
            answer.put_u64(timestamp);
            values.iter().for_each(|value| answer.put_f64(*value));
            pacer.spend(1).await;
        }
    }

    pub(super) async fn take(answer: &mut Fields<'_>, pacer: &mut Pacer) -> Option<Self> {
        let key = answer.string()?.to_vec();
        let labels = Labels::from_stored(answer.string()?);
        let width = usize::try_from(answer.u64()?).ok();
        let width = width.filter(|it| (1..=Aggregation::AGGREGATORS_MAX).contains(it))?;
        let mut rows = Rows::new(width);
        for _ in 0..answer.u64()? {
            let timestamp = answer.u64()?;
            let (values, _) = answer.0.split_off(..8 * width)?.as_chunks();
            rows.push(timestamp, values.iter().copied().map(f64::from_le_bytes));
            pacer.spend(1).await;
        }
        pacer.spend(1).await;
        Some(Self { key, labels, rows })
    }
}
