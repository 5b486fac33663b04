//! [`Producer`]: the connections to the leaders of a topic.
//!
//! A broker has one request under way, so the messages of a key keep their order.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use rskafka::client::error::ProtocolError;
use rskafka::protocol::messages::{MetadataResponse, ProduceResponse};
use tokio::sync::OnceCell;
use tokio::time::{Instant, timeout};

use super::connection::{Address, Connection, Security};
use super::partitioner::partition_of;
use super::requests::{self, Partitioned};
use super::settings::Settings;
use crate::{Batch, Error, ErrorKind, Message};

/// After so long, the next broker of the declaration is asked. The last one has all the time.
const BOOTSTRAP_TIME: Duration = Duration::from_secs(3);

pub(super) struct Producer {
    topic: String,
    security: Security,
    /// The id of the leader of each partition. There is at least one.
    leaders: Vec<i32>,
    brokers: BTreeMap<i32, (Address, OnceCell<Connection>)>,
    pub(super) connected_at: Instant,
}

/// Which partitions get a message.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Spread {
    ByKey,
    ToAll,
}

/// What has become of some messages.
#[derive(Default)]
pub(super) struct Outcome<'m> {
    /// Those that may not be stored, and for each failure why.
    pub(super) unsent: Vec<&'m Message>,
    pub(super) failures: Vec<Failure>,
    /// The longest pause that a broker has asked for. It has stored the messages all the same.
    pub(super) pause: Duration,
}

pub(super) struct Failure {
    pub(super) error: Error,
    /// Whether new metadata or a new connection may mend it at once.
    pub(super) is_outdated: bool,
}

impl Producer {
    pub(super) async fn connect(settings: &Settings) -> Result<Self, Error> {
        let security = settings.security()?;
        let metadata = ask_metadata(settings, &security).await?;
        let topic = metadata.topics.iter().find(|it| it.name.0 == settings.topic);
        let partitions = topic.map_or(&[][..], |topic| &topic.partitions);
        if partitions.is_empty() {
            let name = &settings.topic;
            let why = format!("the topic {name} does not exist, or may not be described");
            return Err(Error::unavailable(why));
        }
        let leaders: BTreeMap<_, _> =
            partitions.iter().map(|it| (it.partition_index.0, it.leader_id.0)).collect();
        let brokers = metadata.brokers.into_iter().filter_map(|broker| {
            let address = Address { host: broker.host.0, port: broker.port.0.try_into().ok()? };
            Some((broker.node_id.0, (address, OnceCell::new())))
        });
        Ok(Self {
            topic: settings.topic.clone(),
            security,
            leaders: leaders.into_values().collect(),
            brokers: brokers.collect(),
            connected_at: Instant::now(),
        })
    }

    /// Sends some messages of a batch.
    pub(super) async fn produce<'m>(
        &self,
        batch: &Batch<'_>,
        messages: &[&'m Message],
        spread: Spread,
    ) -> Outcome<'m> {
        let mut by_leader: BTreeMap<i32, Partitioned<'m>> = BTreeMap::new();
        for message in messages {
            let key = message.key.as_deref().unwrap_or(batch.origin);
            let own = partition_of(key, self.leaders.len());
            let partitions = match spread {
                Spread::ByKey => own..own + 1,
                Spread::ToAll => 0..self.leaders.len(),
            };
            for partition in partitions {
                let partitioned = by_leader.entry(self.leaders[partition]).or_default();
                partitioned.entry(partition as i32).or_default().push(message);
            }
        }
        let requests = by_leader.iter().map(|(id, it)| self.produce_to(*id, it, batch.sent_at_ms));
        // All requests end before the next attempt, which could otherwise overtake one.
        let answers = join_all(requests).await;
        let mut outcome = Outcome::default();
        for (mut partitioned, answer) in by_leader.into_values().zip(answers) {
            match answer {
                Ok(answer) => outcome.take_answer(&answer, &mut partitioned),
                Err(error) => outcome.failures.push(Failure { error, is_outdated: true }),
            }
            outcome.unsent.extend(partitioned.into_values().flatten());
        }
        outcome
    }

    async fn produce_to(
        &self,
        leader: i32,
        messages: &Partitioned<'_>,
        sent_at_ms: u64,
    ) -> Result<ProduceResponse, Error> {
        let absent = || Error::unavailable("a partition of the topic has no leader");
        let (broker, connection) = self.brokers.get(&leader).ok_or_else(absent)?;
        let connection = connection.get_or_try_init(|| self.security.connect(broker)).await?;
        let request = requests::produce(&self.topic, messages, sent_at_ms);
        connection.request(request).await.map_err(|why| broker.fault(why))
    }
}

impl Outcome<'_> {
    /// Removes the partitions that a broker has stored.
    fn take_answer(&mut self, answer: &ProduceResponse, asked: &mut Partitioned<'_>) {
        let pause_ms = answer.throttle_time_ms.map_or(0, |it| it.0.max(0).unsigned_abs());
        self.pause = self.pause.max(Duration::from_millis(pause_ms.into()));
        asked.retain(|partition, _| {
            let mut results = answer.responses.iter().flat_map(|topic| &topic.partition_responses);
            let failure = match results.find(|result| result.index.0 == *partition) {
                Some(result) => result.error.map(failure_of),
                None => {
                    let error = Error::unavailable("the broker's answer lacks a partition");
                    Some(Failure { error, is_outdated: false })
                }
            };
            let has_failed = failure.is_some();
            self.failures.extend(failure);
            has_failed
        });
    }
}

fn failure_of(code: ProtocolError) -> Failure {
    use ProtocolError::{
        InvalidRecord, LeaderNotAvailable, MessageTooLarge, NotLeaderOrFollower, RecordListTooLarge,
    };
    let kind = match code {
        InvalidRecord | MessageTooLarge | RecordListTooLarge => ErrorKind::Rejected,
        _ => ErrorKind::Unavailable,
    };
    let error = Error::new(kind, format!("the broker answers {code}"));
    Failure { error, is_outdated: matches!(code, LeaderNotAvailable | NotLeaderOrFollower) }
}

/// Asks the brokers of the declaration in turn.
async fn ask_metadata(settings: &Settings, security: &Security) -> Result<MetadataResponse, Error> {
    let ask = async |broker: &Address| {
        let connection = security.connect(broker).await?;
        let request = requests::metadata(&settings.topic);
        connection.request(request).await.map_err(|why| broker.fault(why))
    };
    let none = || Error::unavailable("the declaration names no broker");
    let (last, others) = settings.brokers.split_last().ok_or_else(none)?;
    for broker in others {
        if let Ok(Ok(metadata)) = timeout(BOOTSTRAP_TIME, ask(broker)).await {
            return Ok(metadata);
        }
    }
    ask(last).await
}
