//! The commands on whole graphs, and on their constraints.

use ferrokit_cypher::schema::EntityKind;
use ferrokit_module::replies::strings;
use ferrokit_module::{Access, Call, Command, Outcome, Reach, Refusal, Reply, Result};
use ferrokit_primitives::Fields;

use crate::queries;
use crate::storage::{self, ConstraintKind, ConstraintName, GraphType};

const DAMAGED_ANSWER: Refusal = Refusal::text("ERR a shard has sent an answer of an unknown form");

/// GRAPH.DELETE graph
pub(super) async fn delete(call: &mut Call<'_>) -> Outcome {
    queries::delete(&mut call.db, call.args.at(1)).await?;
    call.reply.ok();
    Ok(())
}

/// GRAPH.COPY source destination
pub(super) async fn copy(call: &mut Call<'_>) -> Outcome {
    queries::copy(&mut call.db, call.args.at(1), call.args.at(2)).await?;
    call.reply.bulk(b"OK");
    Ok(())
}

/// GRAPH.VERIFY graph
pub(super) async fn verify(call: &mut Call<'_>) -> Outcome {
    queries::verify(&mut call.db, call.args.at(1)).await?;
    call.reply.ok();
    Ok(())
}

/// GRAPH.APPLY graph change
pub(super) async fn apply(call: &mut Call<'_>) -> Outcome {
    let mut writer = call.db.write_value::<GraphType>(call.args.at(1)).await?;
    storage::apply(&mut writer, call.args.at(2)).await?;
    call.reply.ok();
    writer.commit("graph.apply").await
}

/// GRAPH.LIST
pub(super) async fn list(call: &mut Call<'_>) -> Outcome {
    if call.reach == Reach::Scattered {
        call.scatter(async |answers, reply| gather(&answers, reply));
        return Ok(());
    }
    let mut keys = queries::list(&mut call.db).await?;
    keys.retain(|key| call.frontend.may_use(key, Access::READ) && !call.frontend.hides(key));
    if call.reach == Reach::Part {
        let mut answer = Vec::new();
        for key in keys {
            answer.extend((key.len() as u32).to_le_bytes());
            answer.extend(key);
        }
        call.reply.bulk(&answer);
    } else {
        strings(call.reply, &keys);
    }
    Ok(())
}

/// In the answer of a shard, each key follows its length.
fn gather(answers: &[Vec<u8>], reply: &mut Reply) -> Outcome {
    let mut keys = Vec::new();
    for mut answer in answers.iter().map(|answer| Fields(answer)) {
        while !answer.is_empty() {
            keys.push(answer.string().ok_or(DAMAGED_ANSWER)?);
        }
    }
    keys.sort_unstable();
    strings(reply, &keys);
    Ok(())
}

/// GRAPH.CONSTRAINT CREATE graph kind entity label PROPERTIES count property ...
pub(super) async fn create_constraint(call: &mut Call<'_>) -> Outcome {
    queries::create_constraint(&mut call.db, call.args.at(2), &constraint(call.args)?).await?;
    // The check has ended, but clients expect this word, and then ask for the status.
    call.reply.status("PENDING");
    Ok(())
}

/// GRAPH.CONSTRAINT DROP graph kind entity label PROPERTIES count property ...
pub(super) async fn drop_constraint(call: &mut Call<'_>) -> Outcome {
    queries::drop_constraint(&mut call.db, call.args.at(2), &constraint(call.args)?).await?;
    call.reply.ok();
    Ok(())
}

fn constraint(args: Command<'_>) -> Result<ConstraintName> {
    let kind = if args.is(3, "unique") {
        ConstraintKind::Unique
    } else if args.is(3, "mandatory") {
        ConstraintKind::Mandatory
    } else {
        return Err(Refusal::text("Invalid constraint type"));
    };
    let entity = if args.is(4, "node") {
        EntityKind::Node
    } else if args.is(4, "relationship") {
        EntityKind::Edge
    } else {
        return Err(Refusal::text("Invalid constraint entity type"));
    };
    if !args.is(6, "properties") {
        return Err(Refusal::text("missing PROPERTIES argument"));
    }
    let Ok(count @ 1..=255) = args.integer(7) else { return Err(queries::PROPERTY_COUNT) };
    if args.from(8).len() != count as usize {
        return Err(Refusal::text("Number of properties doesn't match property count"));
    }
    let keys = args.from(8).map(name).collect::<Result<_>>()?;
    Ok(ConstraintName { kind, entity, label: name(args.at(5))?, keys })
}

fn name(argument: &[u8]) -> Result<String> {
    String::from_utf8(argument.to_vec()).map_err(|_| Refusal::text("ERR a name must be UTF-8"))
}
