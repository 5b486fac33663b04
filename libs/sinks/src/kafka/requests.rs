//! The two requests that a producer sends.

use std::collections::BTreeMap;

use rskafka::protocol::messages::{
    MetadataRequest, MetadataRequestTopic, ProduceRequest, ProduceRequestPartitionData,
    ProduceRequestTopicData,
};
use rskafka::protocol::primitives::{Boolean, Int16, Int32, NullableString, Records, String_};
use rskafka::protocol::record::{
    ControlBatchOrRecords, Record, RecordBatch, RecordBatchCompression, RecordBatchTimestampType,
    RecordHeader,
};

use crate::Message;

const ID_HEADER: &str = "ferrokit-id";
const ALL_IN_SYNC_REPLICAS: Int16 = Int16(-1);
/// How long a broker waits for them.
const REPLICATION_TIME_MS: Int32 = Int32(30_000);
/// In the fields that only an idempotent producer fills.
const UNUSED: i8 = -1;

/// Messages by their partitions, in their order.
pub(super) type Partitioned<'m> = BTreeMap<i32, Vec<&'m Message>>;

pub(super) fn metadata(topic: &str) -> MetadataRequest {
    MetadataRequest {
        topics: Some(vec![MetadataRequestTopic { name: String_(topic.to_owned()) }]),
        allow_auto_topic_creation: Some(Boolean(false)),
    }
}

pub(super) fn produce(topic: &str, messages: &Partitioned<'_>, sent_at_ms: u64) -> ProduceRequest {
    let partition_data = messages.iter().map(|(partition, messages)| ProduceRequestPartitionData {
        index: Int32(*partition),
        records: Records(vec![batch_of(messages, sent_at_ms)]),
    });
    ProduceRequest {
        transactional_id: NullableString(None),
        acks: ALL_IN_SYNC_REPLICAS,
        timeout_ms: REPLICATION_TIME_MS,
        topic_data: vec![ProduceRequestTopicData {
            name: String_(topic.to_owned()),
            partition_data: partition_data.collect(),
        }],
    }
}

/// The time is that of the attempt. With the time of an old entry, the broker's retention could
/// remove the record at once.
fn batch_of(messages: &[&Message], sent_at_ms: u64) -> RecordBatch {
    let records = (0..).zip(messages).map(|(offset, message)| record_of(message, offset));
    RecordBatch {
        base_offset: 0,
        partition_leader_epoch: UNUSED.into(),
        last_offset_delta: messages.len() as i32 - 1,
        first_timestamp: sent_at_ms.cast_signed(),
        max_timestamp: sent_at_ms.cast_signed(),
        producer_id: UNUSED.into(),
        producer_epoch: UNUSED.into(),
        base_sequence: UNUSED.into(),
        records: ControlBatchOrRecords::Records(records.collect()),
        compression: RecordBatchCompression::NoCompression,
        is_transactional: false,
        timestamp_type: RecordBatchTimestampType::CreateTime,
    }
}

fn record_of(message: &Message, offset_delta: i32) -> Record {
    let mut value = Vec::new();
    message.push_json(&mut value);
    let id = RecordHeader { key: ID_HEADER.to_owned(), value: message.id.clone().into_bytes() };
    Record {
        timestamp_delta: 0,
        offset_delta,
        key: message.key.clone(),
        value: (!message.fields.is_empty()).then_some(value),
        headers: vec![id],
    }
}
