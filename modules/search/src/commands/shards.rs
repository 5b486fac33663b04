//! Runs a command on this server alone, or on all shards of a cluster.

use std::collections::BTreeSet;

use ferrokit_module::{Call, Outcome, Reach, Reply, Result};

use crate::catalog::Opened;
use crate::codec::{Decoder, Encoder};
use crate::query::Profile;
use crate::refusals::refusal;
use crate::schema::Source;

/// Begins the answer of a shard.
const FORMAT: u64 = 1;

/// Writes the answer of this shard.
pub(super) fn send(reply: &mut Reply, encode: impl FnOnce(&mut Encoder)) {
    let mut out = Encoder::default();
    out.integer(FORMAT);
    encode(&mut out);
    reply.bulk(&out.0);
}

/// Reads the answers of all shards.
pub(super) fn receive<T>(
    answers: &[Vec<u8>],
    decode: impl Fn(&mut Decoder<'_>) -> Result<T>,
) -> Result<Vec<T>> {
    let one = |answer: &Vec<u8>| {
        let mut input = Decoder(answer);
        match input.integer()? {
            FORMAT => decode(&mut input),
            _ => Err(refusal!("ERR a shard has another version of the search module")),
        }
    };
    answers.iter().map(one).collect()
}

/// What the shards must agree on, for their parts of a query to fit together: the keys of an index,
/// and then each field. During an FT.ALTER, some have more fields.
pub(super) struct Outline(Vec<Vec<u8>>);

impl Outline {
    pub(super) async fn of(call: &mut Call<'_>, name: &str) -> Result<Self> {
        let schema = &Opened::find(&mut call.db, call.frontend, name).await?.record.schema;
        let definition = &schema.definition;
        let source = vec![u8::from(definition.source == Source::Json)];
        let fields =
            schema.fields().iter().map(|it| format!("{} {}", it.name, it.kind.name()).into());
        Ok(Self([source, definition.prefixes.join(&0)].into_iter().chain(fields).collect()))
    }

    /// Writes the profiles and the parts of this shard.
    pub(super) fn send(
        self,
        reply: &mut Reply,
        profiles: &[Profile],
        encode: impl FnOnce(&mut Encoder),
    ) {
        send(reply, |out| {
            out.list(self.0, Encoder::bytes);
            out.list(profiles, |out, profile| profile.encode(out));
            encode(out);
        });
    }

    /// Reads the parts of all shards, and merges their profiles.
    pub(super) fn receive<T>(
        answers: &[Vec<u8>],
        decode: impl Fn(&mut Decoder<'_>) -> Result<T>,
    ) -> Result<(Vec<T>, Vec<Profile>)> {
        let decode = |input: &mut Decoder<'_>| {
            Ok((input.list(Decoder::vec)?, input.list(Profile::decode)?, input.list(&decode)?))
        };
        let (outlines, profiles, parts): (Vec<Vec<_>>, Vec<Vec<_>>, Vec<Vec<T>>) =
            receive(answers, decode)?.into_iter().collect();
        let longest = outlines.iter().max_by_key(|outline| outline.len());
        if longest.is_some_and(|longest| !outlines.iter().all(|it| longest.starts_with(it))) {
            return Err(refusal!(
                "ERR the shards have different definitions of the index: drop it, and create it again"
            ));
        }
        let merge = |ours: Vec<Profile>, theirs: Vec<Profile>| {
            ours.into_iter().zip(theirs).map(|(one, other)| one.merge(other)).collect()
        };
        let profiles = profiles.into_iter().reduce(merge).unwrap_or_default();
        Ok((parts.into_iter().flatten().collect(), profiles))
    }
}

/// What a shard answers.
pub(super) trait Answer: Sized + 'static {
    fn encode(self, out: &mut Encoder);
    fn decode(input: &mut Decoder<'_>) -> Result<Self>;
    fn merge(self, other: Self) -> Self;
}

/// Has each shard run `ask`, and writes their merged answer.
pub(super) async fn answer<A: Answer>(
    call: &mut Call<'_>,
    ask: impl AsyncFnOnce(&mut Call<'_>) -> Result<A>,
    write: impl FnOnce(A, &mut Reply) + Send + 'static,
) -> Outcome {
    match call.reach {
        Reach::Whole => write(ask(call).await?, call.reply),
        Reach::Part => {
            let answer = ask(call).await?;
            send(call.reply, |out| answer.encode(out));
        }
        Reach::Scattered => call.scatter(async move |answers, reply| {
            let merged = receive(&answers, A::decode)?.into_iter().reduce(A::merge);
            write(merged.ok_or_else(|| refusal!("CLUSTERDOWN no shard has answered"))?, reply);
            Ok(())
        }),
    }
    Ok(())
}

/// Has each shard make a change.
pub(super) async fn change(
    call: &mut Call<'_>,
    change: impl AsyncFnOnce(&mut Call<'_>) -> Outcome,
) -> Outcome {
    answer(call, async |call| change(call).await.map(|()| 0), |_: usize, reply| reply.ok()).await
}

/// Has each shard list strings, and writes their union.
pub(super) async fn list(
    call: &mut Call<'_>,
    list: impl AsyncFnOnce(&mut Call<'_>) -> Result<BTreeSet<Vec<u8>>>,
) -> Outcome {
    let write = |strings: BTreeSet<Vec<u8>>, reply: &mut Reply| {
        reply.array(strings.len());
        strings.iter().for_each(|string| reply.bulk(string));
    };
    answer(call, list, write).await
}

/// A number on which the shards agree.
impl Answer for usize {
    fn encode(self, out: &mut Encoder) {
        out.count(self);
    }

    fn decode(input: &mut Decoder<'_>) -> Result<Self> {
        input.count()
    }

    fn merge(self, other: Self) -> Self {
        self.max(other)
    }
}

/// A text on which the shards agree.
impl Answer for String {
    fn encode(self, out: &mut Encoder) {
        out.bytes(self);
    }

    fn decode(input: &mut Decoder<'_>) -> Result<Self> {
        input.string()
    }

    fn merge(self, _: Self) -> Self {
        self
    }
}

impl Answer for BTreeSet<Vec<u8>> {
    fn encode(self, out: &mut Encoder) {
        out.list(self, Encoder::bytes);
    }

    fn decode(input: &mut Decoder<'_>) -> Result<Self> {
        input.list(Decoder::vec)
    }

    fn merge(mut self, mut other: Self) -> Self {
        self.append(&mut other);
        self
    }
}
