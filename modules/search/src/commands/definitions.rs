//! The handlers of the commands that change or show definitions.

use std::collections::BTreeSet;
use std::time::Duration;

use ferrokit_module::{Call, Outcome, Reply, Result};

use super::info::Description;
use super::shards;
use crate::catalog::Opened;
use crate::manage;
use crate::refusals::refusal;
use crate::schema::{Definition, parse_fields};
use crate::words::Words;

/// An argument that is the name of something.
pub(super) fn name_at<'c>(call: &Call<'c>, index: usize) -> Result<&'c str> {
    str::from_utf8(call.args.at(index)).map_err(|_| refusal!("ERR a name must be valid UTF-8"))
}

pub(super) fn words_from<'c>(call: &Call<'c>, index: usize) -> Vec<&'c [u8]> {
    call.args.from(index).collect()
}

fn set_of(names: Vec<String>) -> BTreeSet<Vec<u8>> {
    names.into_iter().map(String::into_bytes).collect()
}

pub(super) async fn create(call: &mut Call<'_>) -> Outcome {
    let name = name_at(call, 1)?;
    let definition = Definition::parse(Words::new(&words_from(call, 2)))?;
    shards::change(call, async |call| {
        manage::create(&mut call.db, call.frontend, name, definition).await
    })
    .await
}

pub(super) async fn alter(call: &mut Call<'_>) -> Outcome {
    let name = name_at(call, 1)?;
    let words = words_from(call, 2);
    let mut words = Words::new(&words);
    let skips_scan = words.take("SKIPINITIALSCAN");
    if !words.take("SCHEMA") || !words.take("ADD") {
        return Err(refusal!("ALTER must be followed by SCHEMA ADD"));
    }
    let fields = parse_fields(words)?;
    shards::change(call, async |call| {
        manage::alter(&mut call.db, call.frontend, name, fields, skips_scan).await
    })
    .await
}

pub(super) async fn drop_index(call: &mut Call<'_>) -> Outcome {
    let name = name_at(call, 1)?;
    let words = words_from(call, 2);
    let mut words = Words::new(&words);
    // Some clients send an empty argument in place of DD.
    let deletes = !words.take("") && words.take("DD");
    words.end()?;
    shards::change(call, async |call| {
        manage::drop_index(&mut call.db, call.frontend, name, deletes).await
    })
    .await
}

pub(super) async fn list(call: &mut Call<'_>) -> Outcome {
    shards::list(call, async |call| manage::list(&mut call.db).await.map(set_of)).await
}

pub(super) async fn tag_values(call: &mut Call<'_>) -> Outcome {
    let name = name_at(call, 1)?;
    let field = name_at(call, 2)?;
    shards::list(call, async |call| {
        manage::tag_values(&mut call.db, call.frontend, name, field).await
    })
    .await
}

pub(super) async fn set_alias(call: &mut Call<'_>, replaces: bool) -> Outcome {
    let alias = name_at(call, 1)?;
    let name = name_at(call, 2)?;
    shards::change(call, async |call| {
        manage::set_alias(&mut call.db, call.frontend, alias, name, replaces).await
    })
    .await
}

pub(super) async fn remove_alias(call: &mut Call<'_>) -> Outcome {
    let alias = name_at(call, 1)?;
    shards::change(call, async |call| {
        manage::remove_alias(&mut call.db, call.frontend, alias).await
    })
    .await
}

pub(super) async fn aliases(call: &mut Call<'_>) -> Outcome {
    let name = name_at(call, 1)?;
    shards::list(call, async |call| {
        manage::aliases(&mut call.db, call.frontend, name).await.map(set_of)
    })
    .await
}

pub(super) async fn add_synonyms(call: &mut Call<'_>) -> Outcome {
    let name = name_at(call, 1)?;
    let group = name_at(call, 2)?;
    let words = words_from(call, 3);
    let mut words = Words::new(&words);
    // There is no scan to skip.
    words.take("SKIPINITIALSCAN");
    let words = words.all(Words::text)?;
    shards::change(call, async |call| {
        manage::add_synonyms(&mut call.db, call.frontend, name, group, &words).await
    })
    .await
}

pub(super) async fn synonyms(call: &mut Call<'_>) -> Outcome {
    let write = |Description { record, .. }, reply: &mut Reply| {
        reply.map(record.synonyms.len());
        for (word, groups) in &record.synonyms {
            reply.bulk(word.as_bytes());
            reply.array(groups.len());
            groups.iter().for_each(|group| reply.bulk(group.as_bytes()));
        }
    };
    shards::answer(call, Description::of, write).await
}

pub(super) async fn add_to_dictionary(call: &mut Call<'_>) -> Outcome {
    change_dictionary(call, |known, word| known.insert(word.to_vec())).await
}

pub(super) async fn remove_from_dictionary(call: &mut Call<'_>) -> Outcome {
    change_dictionary(call, |known, word| known.remove(word)).await
}

async fn change_dictionary(
    call: &mut Call<'_>,
    change: fn(&mut BTreeSet<Vec<u8>>, &[u8]) -> bool,
) -> Outcome {
    let name = name_at(call, 1)?;
    let words = words_from(call, 2);
    let ask = async |call: &mut Call<'_>| {
        manage::change_dictionary(&mut call.db, name, &words, change).await
    };
    shards::answer(call, ask, |changed, reply| reply.count(changed)).await
}

pub(super) async fn dictionary(call: &mut Call<'_>) -> Outcome {
    let name = name_at(call, 1)?;
    shards::list(call, async |call| manage::dictionary(&call.db.records().await?, name)).await
}

pub(super) async fn time_to_live(call: &mut Call<'_>) -> Outcome {
    let name = name_at(call, 2)?;
    let Opened { record, shared } = Opened::find(&mut call.db, call.frontend, name).await?;
    let seconds = record.schema.definition.temporary_seconds;
    let seconds = seconds.ok_or_else(|| refusal!("Index is not temporary"))?;
    let now = call.db.store().env().clock.monotonic();
    let idle = shared.map_or(Duration::ZERO, |index| index.idle_time(now));
    call.reply.integer(u64::from(seconds).saturating_sub(idle.as_secs()).cast_signed());
    Ok(())
}
