//! [`Compactions`]: the rules and destinations that `ts-compaction-policy` gives a new series.

use ferrokit_module::{Db, Result, require};

use super::apply::Admit;
use crate::defaults::{Compaction, Defaults};
use crate::errors::LONG_RULES;
use crate::labels::Labels;
use crate::options::{Options, Settings};
use crate::stored::{Link, Links, Rule, TimeSeries, Writer};

/// They are checked before the source is written, so that a refused write makes no key.
#[derive(Default)]
pub(super) struct Compactions {
    /// Those of the source.
    pub(super) links: Links,
    /// One for each rule.
    destinations: Vec<(Settings, Labels)>,
}

impl Compactions {
    /// A rule is left out if the key of its destination exists, or is not admitted. Those keys must
    /// be locked.
    pub(super) async fn plan(
        db: &mut Db<'_>,
        source: &[u8],
        options: &Options,
        defaults: &Defaults,
        admit: &impl Admit,
    ) -> Result<Self> {
        let mut planned = Self::default();
        for compaction in &defaults.compactions {
            let key = compaction.key_for(source);
            let is_repeated = planned.links.rules.iter().any(|rule| rule.destination.key == key);
            if is_repeated || !admit(source, &key)? || db.type_of(&key).await?.is_some() {
                continue;
            }
            planned.destinations.push((compaction.settings, labels(options, compaction)?));
            let link = Link { id: db.store().env().random.next_u64(), key };
            planned.links.rules.push(Rule::new(link, compaction.aggregator, compaction.buckets));
        }
        require(planned.links.encode().len() <= Links::BYTES_MAX, LONG_RULES)?;
        Ok(planned)
    }

    pub(super) async fn create_destinations(self, db: &mut Db<'_>, source: &[u8]) -> Result<()> {
        for (rule, (settings, labels)) in self.links.rules.into_iter().zip(self.destinations) {
            let Link { id, key } = rule.destination;
            let options = Options { labels: Some(labels), ..Options::NONE };
            let value = db.write_value::<TimeSeries>(&key).await?;
            let mut writer = Writer::create(value, settings, &options).await?;
            writer.state.links.source = Some(Link { id, key: source.to_vec() });
            writer.value.describe_whole();
            writer.commit("ts.createrule:dest").await?;
        }
        Ok(())
    }
}

/// The labels of the source, and two that describe the rule.
fn labels(of_source: &Options, compaction: &Compaction) -> Result<Labels> {
    let aggregator = compaction.aggregator.name().to_ascii_uppercase();
    let duration = compaction.buckets.duration().to_string();
    let own: [(&[u8], &[u8]); 2] =
        [(b"aggregation", aggregator.as_bytes()), (b"time_bucket", duration.as_bytes())];
    let inherited = of_source.labels.iter().flat_map(Labels::iter);
    Labels::new(inherited.filter(|label| own.iter().all(|it| it.0 != label.0)).chain(own))
}
