//! Writes a collection to a file while its pages are read, in the plain encodings.

use std::ops::ControlFlow;

use ferrokit_engine::UnixMillis;
use ferrokit_protocol::refusal::{Refusal, Result};

use super::file_output::FileOutput;
use super::opcodes::EXPIRY_MILLIS;
use super::report::SkipReason;
use super::save::{Format, SaveOptions};
use crate::collection::sections::{FIELDS, MEMBERS};
use crate::collection::{Collection, Deque, End, scored};
use crate::commands::payloads::TOO_LARGE;
use crate::datatypes::hashes::transfer::LiveFields;
use crate::datatypes::streams::idempotence::Idempotence;
use crate::datatypes::streams::transfer::{self, Counters, Holder};
use crate::datatypes::streams::{ConsumerContents, Delivery, EntryRef, StreamEntry};
use crate::datatypes::{arrays, hashes};
use crate::dump::expiring_fields::FieldWriter;
use crate::dump::stream::node::Divider;
use crate::dump::stream::{group, producers, push_counters, push_node};
use crate::dump::type_bytes::{HASH, LIST, MODULE, SET, SORTED_SET, STREAM_3, redis};
use crate::dump::{Compression, FOOTER_BYTES, array, push_len, push_string};
use crate::extensions::types;
use crate::layout::element::Element;
use crate::layout::kind::Kind;
use crate::layout::type_name::TypeName;
use crate::layout::value::Type;

/// Appends all that precedes the value of a key. It passes nothing on.
pub(super) fn begin_key(
    output: &mut FileOutput<'_>,
    type_byte: u8,
    key: &[u8],
    expire_at: Option<UnixMillis>,
) {
    let out = &mut output.buffer;
    if let Some(UnixMillis(millis)) = expire_at {
        out.push(EXPIRY_MILLIS);
        out.extend_from_slice(&i64::try_from(millis).unwrap_or(i64::MAX).to_le_bytes());
    }
    out.push(type_byte);
    push_string(out, key, Compression::of_element(key));
    output.done.keys += 1;
}

/// Writes a key with its collection. If the file cannot hold it, writes nothing and returns why.
pub(super) async fn write_collection(
    output: &mut FileOutput<'_>,
    key: &[u8],
    mut collection: Box<Collection<'_>>,
    options: &SaveOptions,
) -> Result<Option<SkipReason>> {
    let expire_at = collection.expire_at;
    let kind = match collection.kind() {
        Kind::Module(name) if options.keeps_module_values => {
            return write_module_value(output, key, collection, name).await;
        }
        Kind::Module(name) => return Ok(Some(SkipReason::Module(name))),
        Kind::Array if options.format != Format::Redis8_8 => return Ok(Some(SkipReason::Array)),
        Kind::Array => return write_array(output, key, &mut collection).await.map(|()| None),
        Kind::Builtin(kind) => kind,
    };
    let collection = &mut collection;
    match kind {
        Type::Hash => return write_hash(output, key, collection, options).await,
        _ if output.is_abandoned() => {}
        Type::String => return Err(Refusal::WRONG_TYPE),
        Type::List => {
            let len = Deque::len(collection);
            begin_key(output, LIST, key, expire_at);
            push_len(&mut output.buffer, len);
            let mut write = |element: Element<'_>| {
                output.string(element.value);
                ControlFlow::Continue(())
            };
            Deque::visit(collection, 0..len, End::Front, &mut write).await?;
        }
        Type::Set => {
            begin_key(output, SET, key, expire_at);
            push_len(&mut output.buffer, MEMBERS.len(collection));
            MEMBERS.for_each(collection, &mut |member| output.string(member.key)).await?;
        }
        Type::SortedSet => {
            begin_key(output, SORTED_SET, key, expire_at);
            push_len(&mut output.buffer, scored::len(collection));
            let mut write = |member: &[u8], score: f64| {
                output.string(member);
                output.buffer.extend_from_slice(&score.to_le_bytes());
            };
            scored::for_each(collection, &mut write).await?;
        }
        Type::Stream if options.format == Format::Redis8_8 => {
            begin_key(output, redis::STREAM_5, key, expire_at);
            write_entries(output, collection).await?;
            write_groups(output, collection, Released::Listed).await?;
            let idempotence = Idempotence::export(collection).await?;
            producers::write(&mut output.buffer, &idempotence.unwrap_or(Idempotence::UNUSED));
        }
        Type::Stream => {
            begin_key(output, STREAM_3, key, expire_at);
            write_entries(output, collection).await?;
            write_groups(output, collection, Released::OfNamelessConsumer).await?;
        }
    }
    Ok(None)
}

async fn write_array(
    output: &mut FileOutput<'_>,
    key: &[u8],
    collection: &mut Collection<'_>,
) -> Result<()> {
    if output.is_abandoned() {
        return Ok(());
    }
    begin_key(output, redis::ARRAY, key, collection.expire_at);
    array::push_start(&mut output.buffer, collection)?;
    let mut write = |index: u64, value: &[u8]| {
        array::push_element(&mut output.buffer, index, value);
        output.pass_on_if_full();
        ControlFlow::Continue(())
    };
    arrays::elements::visit(collection, array::ALL, &mut write).await
}

async fn write_hash(
    output: &mut FileOutput<'_>,
    key: &[u8],
    hash: &mut Collection<'_>,
    options: &SaveOptions,
) -> Result<Option<SkipReason>> {
    match (LiveFields::of(hash).await?, options.format.dialect()) {
        (Some(fields), _) if fields.len == 0 => {}
        (Some(_), None) if !options.drops_field_expiries => {
            return Ok(Some(SkipReason::FieldExpiries));
        }
        _ if output.is_abandoned() => {}
        (Some(fields), Some(dialect)) => {
            let writer = FieldWriter { dialect, fields };
            begin_key(output, writer.type_byte(), key, hash.expire_at);
            writer.push_start(&mut output.buffer);
            let mut write = |field: &[u8], value: &[u8], expire_at| {
                writer.push_field(&mut output.buffer, field, value, expire_at);
                output.pass_on_if_full();
            };
            fields.for_each(hash, &mut write).await?;
        }
        (live, _) => {
            begin_key(output, HASH, key, hash.expire_at);
            push_len(&mut output.buffer, live.map_or(FIELDS.len(hash), |it| it.len));
            let mut write = |field: &[u8], value: &[u8], _| {
                output.string(field);
                output.string(value);
            };
            match live {
                Some(fields) => fields.for_each(hash, &mut write).await?,
                None => hashes::for_each_expiring(hash, &mut write).await?,
            }
        }
    }
    Ok(None)
}

async fn write_module_value(
    output: &mut FileOutput<'_>,
    key: &[u8],
    value: Box<Collection<'_>>,
    name: TypeName,
) -> Result<Option<SkipReason>> {
    let expire_at = value.expire_at;
    let payload = match types::dump(value, name).await {
        Ok(payload) => payload,
        Err(Refusal::Text(text)) => return Ok(Some(SkipReason::Refused(text.into_owned()))),
        Err(failure) => return Err(failure),
    };
    begin_key(output, MODULE, key, expire_at);
    output.buffer.extend_from_slice(&payload[1..payload.len() - FOOTER_BYTES]);
    output.pass_on_if_full();
    Ok(None)
}

/// The count of the nodes comes first, so the entries are read twice.
async fn write_entries(output: &mut FileOutput<'_>, stream: &mut Collection<'_>) -> Result<()> {
    let bytes_of = |entry: EntryRef<'_>| -> usize {
        entry.fields().map(|(name, value)| name.len() + value.len()).sum()
    };
    let mut divider = Divider::default();
    let mut nodes = 0;
    let mut count =
        |entry: EntryRef<'_>| nodes += usize::from(divider.begins_node(bytes_of(entry)));
    transfer::for_each_entry(stream, &mut count).await?;
    push_len(&mut output.buffer, nodes);
    let mut divider = Divider::default();
    let mut node = Vec::new();
    let mut all_fit = true;
    let mut write_node = |node: &mut Vec<StreamEntry>| {
        if !node.is_empty() {
            all_fit &= push_node(&mut output.buffer, node).is_some();
            output.pass_on_if_full();
            node.clear();
        }
    };
    let mut collect = |entry: EntryRef<'_>| {
        if divider.begins_node(bytes_of(entry)) {
            write_node(&mut node);
        }
        node.push(entry.into());
    };
    transfer::for_each_entry(stream, &mut collect).await?;
    write_node(&mut node);
    push_counters(&mut output.buffer, &Counters::of(stream)?);
    if all_fit { Ok(()) } else { Err(TOO_LARGE) }
}

/// How a file has the entries that XNACK has released.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Released {
    Listed,
    OfNamelessConsumer,
}

async fn write_groups(
    output: &mut FileOutput<'_>,
    stream: &mut Collection<'_>,
    form: Released,
) -> Result<()> {
    let groups = Holder::groups(stream).await?;
    push_len(&mut output.buffer, groups.len());
    for (contents, group) in groups {
        group::push_start(&mut output.buffer, &contents);
        write_pending(output, stream, group, &[], group::push_delivery).await?;
        let consumers = group.consumers(stream).await?;
        let released = group.released(stream).await?;
        let adopted = if form == Released::Listed { &[][..] } else { &released };
        let has_nameless = consumers.first().is_some_and(|(first, _)| first.name.is_empty());
        let adds_nameless = !adopted.is_empty() && !has_nameless;
        push_len(&mut output.buffer, consumers.len() + usize::from(adds_nameless));
        if adds_nameless {
            group::push_consumer_start(&mut output.buffer, &ConsumerContents::default());
            group::push_ids(&mut output.buffer, adopted);
        }
        for (contents, consumer) in consumers {
            group::push_consumer_start(&mut output.buffer, &contents);
            let more = if contents.name.is_empty() { adopted } else { &[] };
            write_pending(output, stream, consumer, more, |out, it| out.extend(it.id.key()))
                .await?;
        }
        if form == Released::Listed {
            group::push_ids(&mut output.buffer, &released);
        }
    }
    Ok(())
}

/// Writes the count of a holder's pending entries and of some more, and what `push` makes of each.
async fn write_pending(
    output: &mut FileOutput<'_>,
    stream: &mut Collection<'_>,
    holder: Holder,
    more: &[Delivery],
    push: fn(&mut Vec<u8>, &Delivery),
) -> Result<()> {
    push_len(&mut output.buffer, holder.pending_count(stream).await? + more.len());
    output.pass_on_if_full();
    let mut write = |delivery: Delivery| {
        push(&mut output.buffer, &delivery);
        output.pass_on_if_full();
    };
    more.iter().copied().for_each(&mut write);
    holder.for_each_pending(stream, &mut write).await
}
