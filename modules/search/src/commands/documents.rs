//! FT.GET, FT.MGET and FT.DEL, which are older than indexes on hashes. Clients still offer them.

use ferrokit_module::{Call, Outcome, Result};

use super::definitions::name_at;
use super::results::write_row;
use crate::catalog::{DATABASE, Opened, View};
use crate::query::Projection;

async fn open(call: &mut Call<'_>) -> Result<(Opened, Vec<View>)> {
    let name = name_at(call, 1)?;
    let opened = Opened::find(&mut call.db, call.frontend, name).await?;
    let views = opened.views(&mut call.db, false).await?;
    // The keys of another database are not those of the index.
    Ok((opened, if call.db.keyspace() == DATABASE { views } else { Vec::new() }))
}

pub(super) async fn get(call: &mut Call<'_>, as_array: bool) -> Outcome {
    let (opened, views) = open(call).await?;
    let mut projection = Projection::new(&opened.record.schema);
    projection.add_all(&opened.record.schema, 2)?;
    if as_array {
        call.reply.array(call.args.len() - 2);
    }
    for key in call.args.from(2) {
        let row = match views.iter().any(|view| view.has(key)) {
            true => projection.load(&mut call.db, key).await?,
            false => None,
        };
        match row {
            Some(row) => write_row(&row, false, call.reply),
            None => call.reply.null(),
        }
        call.db.store().pause().await;
    }
    Ok(())
}

/// An index has what its keys have, so the key is deleted also without DD.
pub(super) async fn delete(call: &mut Call<'_>) -> Outcome {
    let key = call.args.at(2);
    if call.args.len() > 4 || call.args.len() == 4 && !call.args.is(3, "DD") {
        return Err(ferrokit_module::Refusal::SYNTAX);
    }
    let is_indexed = open(call).await?.1.iter().any(|view| view.has(key));
    let deleted = if is_indexed { call.db.delete(&[key]).await? } else { 0 };
    call.reply.count(deleted);
    Ok(())
}
