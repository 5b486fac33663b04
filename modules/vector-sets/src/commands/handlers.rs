//! Runs the commands, and writes their replies.

use std::ops::ControlFlow;

use ferrokit_module::{Call, Outcome, Protocol, Refusal, Reply, replies};
use ferrokit_vectors::Quantization;

use super::request::{Addition, Similarity, bounds};
use crate::operations::{self, Match, Origin, Probe, SearchOptions};

pub(super) async fn add(call: &mut Call<'_>) -> Outcome {
    let Addition { vector, name, options } = Addition::parse(call.args)?;
    let origin = if call.frontend.is_replaying() { Origin::Redis } else { Origin::Client };
    let key = call.args.at(1);
    let is_new = operations::add_from(&mut call.db, key, name, &vector, options, origin).await?;
    replies::boolean(call.reply, is_new);
    Ok(())
}

pub(super) async fn remove(call: &mut Call<'_>) -> Outcome {
    let existed = operations::remove(&mut call.db, call.args.at(1), call.args.at(2)).await?;
    replies::boolean(call.reply, existed);
    Ok(())
}

pub(super) async fn set_attributes(call: &mut Call<'_>) -> Outcome {
    let [key, name, text] = [1, 2, 3].map(|index| call.args.at(index));
    replies::boolean(call.reply, operations::set_attributes(&mut call.db, key, name, text).await?);
    Ok(())
}

pub(super) async fn similar(call: &mut Call<'_>) -> Outcome {
    let request = Similarity::parse(call.args)?;
    let probe = request.element.map_or(Probe::Vector(&request.vector), Probe::Element);
    let options = SearchOptions { filter: request.filter.as_ref(), ..request.options };
    match operations::similar(&mut call.db, call.args.at(1), probe, options).await? {
        Some(found) => {
            write_matches(call.reply, found, request.with_scores, options.with_attributes).await;
        }
        None => call.reply.array(0),
    }
    Ok(())
}

pub(super) async fn len(call: &mut Call<'_>) -> Outcome {
    call.reply.count(operations::len(&mut call.db, call.args.at(1)).await?);
    Ok(())
}

pub(super) async fn dimensions(call: &mut Call<'_>) -> Outcome {
    let info = operations::info(&mut call.db, call.args.at(1)).await?;
    call.reply.count(info.ok_or(Refusal::text("ERR key does not exist"))?.dimensions);
    Ok(())
}

pub(super) async fn contains(call: &mut Call<'_>) -> Outcome {
    let exists = operations::contains(&mut call.db, call.args.at(1), call.args.at(2)).await?;
    replies::boolean(call.reply, exists);
    Ok(())
}

pub(super) async fn attributes(call: &mut Call<'_>) -> Outcome {
    let text = operations::attributes(&mut call.db, call.args.at(1), call.args.at(2)).await?;
    call.reply.bulk_or_null(text.as_deref());
    Ok(())
}

pub(super) async fn embedding(call: &mut Call<'_>) -> Outcome {
    if !(3..call.args.len()).all(|index| call.args.is(index, "RAW")) {
        return Err(Refusal::text("ERR invalid option"));
    }
    let found = operations::embedding(&mut call.db, call.args.at(1), call.args.at(2)).await?;
    let reply = &mut *call.reply;
    match found {
        None => reply.null(),
        Some(embedding) if call.args.len() == 3 => {
            reply.array(embedding.numbers.len());
            embedding.numbers.iter().for_each(|&number| reply.score(number.into()));
        }
        Some(embedding) => {
            let has_range = embedding.quantization == Quantization::Q8;
            reply.array(3 + usize::from(has_range));
            reply.status(name_of(embedding.quantization));
            reply.bulk(&embedding.raw);
            reply.score(embedding.norm.into());
            if has_range {
                reply.score(embedding.range.into());
            }
        }
    }
    Ok(())
}

pub(super) async fn info(call: &mut Call<'_>) -> Outcome {
    let Some(info) = operations::info(&mut call.db, call.args.at(1)).await? else {
        call.reply.null_array();
        return Ok(());
    };
    let counts = [
        ("hnsw-m", info.degree as u64),
        ("vector-dim", info.dimensions as u64),
        ("projection-input-dim", info.input_dimensions.unwrap_or(0) as u64),
        ("size", info.len as u64),
        ("max-level", info.max_level as u64),
        ("attributes-count", info.attributed as u64),
        // The numbers of JavaScript and Lua have 53 bits.
        ("vset-uid", info.id >> 11),
        ("hnsw-max-node-uid", info.added),
    ];
    call.reply.map(1 + counts.len());
    call.reply.status("quant-type");
    call.reply.status(name_of(info.quantization));
    for (name, count) in counts {
        call.reply.status(name);
        replies::unsigned(call.reply, count);
    }
    Ok(())
}

pub(super) async fn links(call: &mut Call<'_>) -> Outcome {
    let with_scores = call.args.len() == 4 && call.args.is(3, "WITHSCORES");
    if call.args.len() > 3 && !with_scores {
        return Err(Refusal::wrong_arity("vlinks"));
    }
    match operations::links(&mut call.db, call.args.at(1), call.args.at(2)).await? {
        Some(levels) => {
            call.reply.array(levels.len());
            for level in levels {
                write_matches(call.reply, level, with_scores, false).await;
            }
        }
        None => call.reply.null(),
    }
    Ok(())
}

pub(super) async fn random(call: &mut Call<'_>) -> Outcome {
    let count = match call.args.len() {
        2 => None,
        3 => {
            Some(call.args.integer(2).or(Err(Refusal::text("ERR COUNT value is not an integer")))?)
        }
        _ => return Err(Refusal::wrong_arity("vrandmember")),
    };
    let mut names = Names::new(call.reply);
    let mut write = |name: &[u8]| names.write(name);
    operations::random(&mut call.db, call.args.at(1), count.unwrap_or(1), &mut write).await?;
    if count.is_some() {
        names.make_array();
    } else if names.count == 0 {
        call.reply.null();
    }
    Ok(())
}

pub(super) async fn range(call: &mut Call<'_>) -> Outcome {
    let count = match call.args.len() {
        4 => -1,
        5 => call.args.integer(4).or(Err(Refusal::text("ERR invalid COUNT value")))?,
        _ => return Err(Refusal::wrong_arity("vrange")),
    };
    let count = usize::try_from(count).unwrap_or(usize::MAX);
    let bounds = bounds(call.args.at(2), call.args.at(3))?;
    let mut names = Names::new(call.reply);
    let mut write = |name: &[u8]| names.write(name);
    operations::range(&mut call.db, call.args.at(1), bounds, count, &mut write).await?;
    names.make_array();
    Ok(())
}

/// Names in a reply, whose number is known only at their end.
struct Names<'r> {
    reply: &'r mut Reply,
    start: usize,
    count: usize,
}

impl<'r> Names<'r> {
    fn new(reply: &'r mut Reply) -> Self {
        Self { start: reply.mark(), reply, count: 0 }
    }

    fn write(&mut self, name: &[u8]) -> ControlFlow<()> {
        self.count += 1;
        self.reply.bulk(name);
        self.reply.while_it_fits()
    }

    fn make_array(self) {
        self.reply.insert(self.start, |reply| reply.array(self.count));
    }
}

async fn write_matches(
    reply: &mut Reply,
    matches: Vec<Match>,
    with_scores: bool,
    with_attributes: bool,
) {
    let details = usize::from(with_scores) + usize::from(with_attributes);
    let is_map = details > 0 && reply.protocol() == Protocol::Resp3;
    if is_map {
        reply.map(matches.len());
    } else {
        reply.array(matches.len() * (1 + details));
    }
    let write = |reply: &mut Reply, found: &Match| {
        reply.bulk(&found.name);
        if is_map && details == 2 {
            reply.array(2);
        }
        if with_scores {
            reply.score(found.score);
        }
        if with_attributes {
            reply.bulk_or_null(found.attributes.as_deref());
        }
    };
    let len_of = |found: &Match| found.name.len() + found.attributes.as_ref().map_or(0, Vec::len);
    replies::each(reply, matches, len_of, write).await;
}

fn name_of(quantization: Quantization) -> &'static str {
    match quantization {
        Quantization::None => "f32",
        Quantization::Q8 => "int8",
        Quantization::Binary => "bin",
    }
}
