//! Creates, changes, describes and drops indexes, on behalf of a user.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use ferrokit_module::store::{KeySet, Records, Tally};
use ferrokit_module::{Access, Db, Frontend, Result};

use crate::catalog::record::{self, ALIAS, DICTIONARY, INDEX};
use crate::catalog::{Catalog, DATABASE, Opened, Record, committed};
use crate::codec::{Decoder, Encoder};
use crate::index::Statistics;
use crate::pace::Pace;
use crate::query::visit_tags;
use crate::refusals::{self, no_such_index, shown};
use crate::schema::{Definition, Field, FieldKind, Schema, check_access};

/// How long FT.INFO helps an index that queries would wait for.
const INFO_PATIENCE: Duration = Duration::from_millis(200);

/// The user of a program that has no users.
pub(crate) struct Anyone;

impl Frontend for Anyone {}

/// Changes the records atomically.
async fn change_records<T>(
    db: &mut Db<'_>,
    change: impl FnOnce(&mut Records) -> Result<T>,
) -> Result<T> {
    let store = db.store();
    let mut scope = db.begin(KeySet::all()).await;
    let mut inside = db.within(&mut scope);
    let mut records = inside.records().await?;
    let outcome = change(&mut records)?;
    inside.set_records(&records).await?;
    db.commit(scope).await?;
    Catalog::of(store)?.listing(store, db.tally()).await?;
    Ok(outcome)
}

/// The record of an index whose keys the user may read.
fn find(records: &Records, frontend: &(impl Frontend + ?Sized), name: &str) -> Result<Record> {
    let record = Record::find(records, name)?;
    check_access(frontend, &record.schema.definition.prefixes, Access::READ)?;
    Ok(record)
}

/// Whether a command of Redis names an index or alias that only Redis has. Its files bring no
/// definitions along, so such a command has nothing to change here.
fn is_left_behind(records: &Records, frontend: &(impl Frontend + ?Sized), name: &str) -> bool {
    frontend.is_replaying() && record::resolve(records, name).is_err()
}

/// An embedded field writes to the documents, which other indexes may cover too.
fn check_embeddings(
    records: &Records,
    frontend: &(impl Frontend + ?Sized),
    record: &Record,
) -> Result<()> {
    let own = &record.schema.definition;
    if !record.schema.embedded.is_empty() {
        check_access(frontend, &own.prefixes, Access::CHANGED)?;
    }
    // A record names its options in plain text, which spares the others their decoding.
    let may_collide = |(name, bytes): &(&str, &[u8])| {
        let embeds = || bytes.windows(b"EMBEDDER".len()).any(|it| it == b"EMBEDDER");
        *name != record.name && (!record.schema.embedded.is_empty() || embeds())
    };
    for (name, bytes) in record::all(records, INDEX).filter(may_collide) {
        let Ok(other) = Record::decode(name, bytes) else { continue };
        own.check_embeddings_beside(&other.schema.definition)?;
        other.schema.definition.check_embeddings_beside(own)?;
    }
    Ok(())
}

pub(crate) async fn create(
    db: &mut Db<'_>,
    frontend: &(impl Frontend + ?Sized),
    name: &str,
    mut definition: Definition,
) -> Result<()> {
    if db.keyspace() != DATABASE {
        return Err(refusals::OTHER_DATABASE);
    }
    let access = if definition.temporary_seconds.is_some() { Access::TAKEN } else { Access::READ };
    check_access(frontend, &definition.prefixes, access)?;
    let store = db.store();
    Catalog::of(store)?.embedders.bind(&mut definition.fields)?;
    let skips_scan = definition.skips_initial_scan;
    let schema = Arc::new(Schema::new(definition)?);
    let id = store.env().random.next_u64();
    let record = Record { name: name.to_owned(), id, schema, synonyms: Default::default() };
    let add = |records: &mut Records| {
        if record::resolve(records, name).is_ok() {
            return frontend.is_replaying().then_some(()).ok_or(refusals::INDEX_EXISTS);
        }
        check_embeddings(records, frontend, &record)?;
        record.store(records)?;
        Catalog::of(store)?.announce(store, &record, true, skips_scan)
    };
    change_records(db, add).await
}

pub(crate) async fn alter(
    db: &mut Db<'_>,
    frontend: &(impl Frontend + ?Sized),
    name: &str,
    mut fields: Vec<Field>,
    skips_scan: bool,
) -> Result<()> {
    let store = db.store();
    Catalog::of(store)?.embedders.bind(&mut fields)?;
    let extend = |records: &mut Records| {
        if is_left_behind(records, frontend, name) {
            return Ok(());
        }
        let mut record = find(records, frontend, name)?;
        let mut definition = record.schema.definition.clone();
        let is_repeated =
            |it: &Field| frontend.is_replaying() && record.schema.field(&it.name).is_some();
        definition.fields.extend(fields.into_iter().filter(|it| !is_repeated(it)));
        // Without a scan, the first TEXT field would leave the documents out of the text index.
        let had_text_index = record.schema.has_text_index();
        record.schema = Arc::new(Schema::new(definition)?);
        let skips_scan = skips_scan && had_text_index == record.schema.has_text_index();
        check_embeddings(records, frontend, &record)?;
        record.store(records)?;
        Catalog::of(store)?.announce(store, &record, false, skips_scan)
    };
    change_records(db, extend).await
}

pub(crate) async fn drop_index(
    db: &mut Db<'_>,
    frontend: &(impl Frontend + ?Sized),
    name: &str,
    deletes_documents: bool,
) -> Result<()> {
    let records = db.records().await?;
    if !deletes_documents && is_left_behind(&records, frontend, name) {
        return Ok(());
    }
    let record = find(&records, frontend, name)?;
    // Redis sends the deletions of a temporary index's documents by themselves.
    let owns_documents =
        record.schema.definition.temporary_seconds.is_some() && !frontend.is_replaying();
    // The documents go first, so that the command can be repeated after a crash.
    if deletes_documents || owns_documents {
        check_access(frontend, &record.schema.definition.prefixes, Access::TAKEN)?;
        delete_documents(db, frontend, name).await?;
    }
    let remove = |records: &mut Records| {
        if Record::find(records, &record.name)?.id != record.id {
            return Err(no_such_index(name));
        }
        records.remove(&record::key(INDEX, &record.name));
        records.retain(|key, target| {
            !key.starts_with(ALIAS.as_bytes()) || target != record.name.as_bytes()
        });
        Ok(())
    };
    change_records(db, remove).await
}

async fn delete_documents(
    db: &mut Db<'_>,
    frontend: &(impl Frontend + ?Sized),
    name: &str,
) -> Result<()> {
    let opened = Opened::find(db, frontend, name).await?;
    for view in opened.views(db, true).await? {
        let hidden: BTreeSet<&[u8]> = view.hidden_keys.iter().map(|key| &**key).collect();
        let (_lease, members) = view.index.members();
        for id in members.iter() {
            let key = view.index.read().key_of(id).map(<[u8]>::to_vec);
            if let Some(key) = key.filter(|key| !hidden.contains(&**key) && !frontend.hides(key)) {
                db.at(DATABASE).delete(&[&key]).await?;
            }
            db.store().pause().await;
        }
    }
    Ok(())
}

pub(crate) async fn list(db: &mut Db<'_>) -> Result<Vec<String>> {
    Ok(record::all(&db.records().await?, INDEX).map(|(name, _)| name.to_owned()).collect())
}

/// An index that only a transaction has created has no statistics yet.
pub(crate) async fn describe(
    db: &mut Db<'_>,
    frontend: &(impl Frontend + ?Sized),
    name: &str,
) -> Result<(Arc<Record>, Statistics)> {
    let Opened { record, shared } = Opened::find(db, frontend, name).await?;
    let Some(index) = shared else { return Ok((record, Statistics::default())) };
    let mut tally = Tally::default();
    let caught_up =
        index.try_catch_up(&mut committed(db.store(), &mut tally), false, INFO_PATIENCE).await;
    db.tally().join(tally.ticket);
    let mut statistics = index.statistics().await;
    statistics.background_error =
        caught_up.err().map(|it| it.to_string()).or(statistics.background_error);
    Ok((record, statistics))
}

pub(crate) async fn tag_values(
    db: &mut Db<'_>,
    frontend: &(impl Frontend + ?Sized),
    name: &str,
    field: &str,
) -> Result<BTreeSet<Vec<u8>>> {
    let opened = Opened::find(db, frontend, name).await?;
    let field = match opened.record.schema.field(field) {
        Some((number, Field { kind: FieldKind::Tag { .. }, .. })) => number,
        Some(_) => return Err(refusals::NOT_A_TAG_FIELD),
        None => return Err(refusals::NO_SUCH_FIELD),
    };
    let limits = Catalog::of(db.store())?.limits();
    let views = opened.views(db, false).await?;
    let mut pace = Pace::new(&db.store().env().clock, limits.timeout);
    let mut tags = BTreeSet::new();
    for view in views {
        let keep = |tag: &[u8]| {
            tags.insert(tag.to_vec());
            tags.len() <= limits.search_results_max
        };
        visit_tags(&view.index, field, keep, &mut pace).await?;
    }
    match tags.len() <= limits.search_results_max {
        true => Ok(tags),
        false => Err(refusals::TOO_MANY_TAG_VALUES),
    }
}

/// Makes an alias stand for an index.
pub(crate) async fn set_alias(
    db: &mut Db<'_>,
    frontend: &(impl Frontend + ?Sized),
    alias: &str,
    name: &str,
    replaces: bool,
) -> Result<()> {
    let set = |records: &mut Records| {
        if is_left_behind(records, frontend, name) {
            records.remove(&record::key(ALIAS, alias));
            return Ok(());
        }
        if find(records, frontend, name)?.name != name {
            return Err(refusals::NO_INDEX_FOR_ALIAS);
        }
        match record::resolve(records, alias) {
            Ok(target) if target == alias => {
                return Err(refusals::ALIAS_IS_INDEX);
            }
            Ok(_) if !replaces => return Err(refusals::ALIAS_EXISTS),
            Ok(_) => _ = find(records, frontend, alias)?,
            Err(_) => {}
        }
        records.insert(record::key(ALIAS, alias), name.into());
        Ok(())
    };
    change_records(db, set).await
}

pub(crate) async fn remove_alias(
    db: &mut Db<'_>,
    frontend: &(impl Frontend + ?Sized),
    alias: &str,
) -> Result<()> {
    let remove = |records: &mut Records| {
        if is_left_behind(records, frontend, alias) {
            return Ok(());
        }
        let target = records.remove(&record::key(ALIAS, alias));
        let target = target.ok_or(refusals::NO_SUCH_ALIAS)?;
        find(records, frontend, &String::from_utf8_lossy(&target)).map(drop)
    };
    change_records(db, remove).await
}

pub(crate) async fn aliases(
    db: &mut Db<'_>,
    frontend: &(impl Frontend + ?Sized),
    name: &str,
) -> Result<Vec<String>> {
    let records = db.records().await?;
    if find(&records, frontend, name)?.name != name {
        return Err(no_such_index(name));
    }
    let own = record::all(&records, ALIAS).filter(|(_, target)| *target == name.as_bytes());
    Ok(own.map(|(alias, _)| alias.to_owned()).collect())
}

/// Queries expand words to their synonyms, so the documents need not be read again.
pub(crate) async fn add_synonyms(
    db: &mut Db<'_>,
    frontend: &(impl Frontend + ?Sized),
    name: &str,
    group: &str,
    words: &[&str],
) -> Result<()> {
    if group.len() > 256 {
        return Err(refusals::long_group_name(shown(group)));
    }
    let add = |records: &mut Records| {
        if is_left_behind(records, frontend, name) {
            return Ok(());
        }
        let mut record = find(records, frontend, name)?;
        for word in words {
            record.add_synonym(word, [group.to_owned()]);
        }
        record.store(records)
    };
    change_records(db, add).await
}

pub(crate) fn dictionary(records: &Records, name: &str) -> Result<BTreeSet<Vec<u8>>> {
    let stored = records.get(&record::key(DICTIONARY, name));
    stored.map_or(Ok(BTreeSet::new()), |bytes| Decoder(bytes).list(Decoder::vec))
}

/// Returns how many words `change` has accepted.
pub(crate) async fn change_dictionary(
    db: &mut Db<'_>,
    name: &str,
    words: &[&[u8]],
    change: fn(&mut BTreeSet<Vec<u8>>, &[u8]) -> bool,
) -> Result<usize> {
    let change_all = |records: &mut Records| {
        let mut known = dictionary(records, name)?;
        let changed = words.iter().filter(|word| change(&mut known, word)).count();
        let mut out = Encoder::default();
        out.list(&known, Encoder::bytes);
        let key = record::key(DICTIONARY, name);
        _ = if known.is_empty() { records.remove(&key) } else { records.insert(key, out.0) };
        Ok(changed)
    };
    change_records(db, change_all).await
}
