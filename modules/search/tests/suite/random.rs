//! Random writes, expiries, flushes, transactions, restarts and crashes. After each, every kind of
//! query must equal a search by brute force.
//!
//! `FERROKIT_SEED` repeats the choices of a run, though not the timing of the jobs. `FERROKIT_SOAK`
//! makes it longer.

use std::collections::BTreeMap;

use ferrokit_json::Path;
use ferrokit_module::env::UnixMillis;
use ferrokit_module::store::{KeySet, KeyspaceId};
use ferrokit_module::{Db, Result};
use ferrokit_search::{
    self as search, Aggregation, Definition, Field, Metric, Query, Reducer, Reduction, Search,
    SortBy, Source, Step, VectorOptions,
};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

use crate::brute_force::{Condition, Document, HERE, TAGS, WORDS};
use crate::case::{Case, Directory, LSM, blob};
use crate::files::{copy_directory, damage_a_file};

const KEYS: usize = 40;
const FIELDS: [&str; 8] = ["text", "tags", "number", "place", "vector", "title", "hidden", "other"];
const INDEXES: [(&str, Source); 2] = [("hashes", Source::Hash), ("documents", Source::Json)];

/// The last keys have another prefix.
fn key(number: usize) -> String {
    format!("{}:{number}", if number < KEYS - 4 { "in" } else { "out" })
}

/// Creates the indexes that are missing. Half of the fields are added afterwards.
async fn define(db: &mut Db<'_>) -> Result<()> {
    for (name, source) in INDEXES {
        let path =
            |name: &str| if source == Source::Json { format!("$.{name}") } else { name.to_owned() };
        let vectors =
            if source == Source::Json { VectorOptions::flat } else { VectorOptions::hnsw };
        let mut vectors = vectors(2, Metric::L2);
        vectors.ef_runtime = KEYS;
        let mut fields = vec![
            Field::numeric(&path("number")).named("number"),
            Field::vector(&path("vector"), vectors).named("vector"),
            Field::tag(&path("title")).named("title").sortable(),
            Field::geo(&path("place")).named("place"),
            Field::text(&path("text")).named("text"),
            Field::tag(&path("tags")).named("tags"),
        ];
        fields[5].indexes_missing = true;
        let later = fields.split_off(3);
        if !search::list(db).await?.iter().any(|known| known == name) {
            let mut definition = Definition::new(source, "in:", fields);
            definition.filter = Some("@hidden != 'yes'".into());
            search::create(db, name, definition).await?;
            search::alter(db, name, later).await?;
        }
    }
    Ok(())
}

fn random_value(dice: &mut SmallRng, field: &str) -> Value {
    let mut some = |choices: &[&'static str]| -> Vec<&str> {
        (0..dice.random_range(1..4)).map(|_| *choices.choose(dice).unwrap()).collect()
    };
    match field {
        "text" => json!(some(&WORDS).join(" ")),
        "tags" => json!(some(&TAGS)),
        "title" => json!(some(&WORDS)[0]),
        "number" => match dice.random_range(0..20) {
            0 => json!("none"),
            1..4 => json!([dice.random_range(-6..6), dice.random_range(-6..6)]),
            _ => json!(dice.random_range(-6..6)),
        },
        "place" => json!(format!("{},{}", dice.random_range(-6..6), dice.random_range(-6..9))),
        "vector" => json!([dice.random_range(0..10), dice.random_range(0..10)]),
        _ => json!(if dice.random_ratio(1, 4) { "yes" } else { "no" }),
    }
}

fn in_hash(field: &str, value: Value) -> Vec<u8> {
    match (field, value) {
        ("vector", value) => blob(&serde_json::from_value::<Vec<f32>>(value).unwrap()),
        ("tags", value) => serde_json::from_value::<Vec<String>>(value).unwrap().join(" ,").into(),
        (_, Value::Array(values)) => values[0].to_string().into(),
        (_, Value::String(text)) => text.into(),
        (_, value) => value.to_string().into(),
    }
}

async fn set_json(db: &mut Db<'_>, key: &[u8], path: &str, value: Value) -> Result<()> {
    let value = ferrokit_json::Value::parse(value.to_string())?;
    ferrokit_json::set(db, key, &Path::parse(path)?, &value, ferrokit_json::Condition::Always)
        .await
        .map(drop)
}

/// Many writes meet the wrong type, or no key.
async fn write(db: &mut Db<'_>, dice: &mut SmallRng) {
    let number = dice.random_range(0..KEYS);
    let other = key(dice.random_range(0..KEYS));
    let key = key(number);
    let key = key.as_bytes();
    let field = *FIELDS.choose(dice).unwrap();
    let soon = UnixMillis(db.now().0 + dice.random_range(1..400));
    let mut fields: Vec<_> = FIELDS.iter().map(|it| (*it, random_value(dice, it))).collect();
    fields.retain(|(name, _)| *name == field || dice.random_ratio(2, 3));
    _ = match dice.random_range(0..20) {
        0..8 if number % 2 == 0 => set_json(db, key, "$", fields.into_iter().collect()).await,
        0..8 => {
            let values: Vec<_> =
                fields.into_iter().map(|(name, it)| (name, in_hash(name, it))).collect();
            let pairs: Vec<_> =
                values.iter().map(|(name, it)| (name.as_bytes(), &it[..])).collect();
            db.hash_set(key, &pairs).await.map(drop)
        }
        8 | 9 => set_json(db, key, &format!("$.{field}"), random_value(dice, field)).await,
        10 => db.hash_remove(key, &[field.as_bytes()]).await.map(drop),
        11 | 12 => {
            db.hash_expire(key, &[field.as_bytes()], soon, Default::default()).await.map(drop)
        }
        13 => db.expire(key, soon, Default::default()).await.map(drop),
        14 => db.persist(key).await.map(drop),
        15 => db.rename(key, other.as_bytes(), false).await.map(drop),
        16 => db.set(key, b"a string", Some(soon)).await,
        17 => db.move_to(key, KeyspaceId(1)).await.map(drop),
        _ => db.delete(&[key]).await.map(drop),
    };
}

async fn write_some(db: &mut Db<'_>, dice: &mut SmallRng) {
    for _ in 0..dice.random_range(1..12) {
        write(db, dice).await;
    }
}

async fn check(db: &mut Db<'_>, dice: &mut SmallRng) -> Result<()> {
    for (name, source) in INDEXES {
        let mut all = Vec::new();
        for number in 0..KEYS - 4 {
            all.extend(Document::read(db, &key(number), source == Source::Json).await?);
        }
        for depth in [0, 1, 3] {
            let condition = Condition::random(dice, depth);
            let matches: Vec<&Document> = all.iter().filter(|it| (condition.holds)(it)).collect();
            check_keys(db, name, &condition.text, &matches).await?;
            match dice.random_range(0..3) {
                0 => check_page(db, name, &condition.text, &matches).await?,
                1 => check_nearest(db, name, &condition.text, &matches).await?,
                _ => check_groups(db, name, &condition.text, &matches).await?,
            }
        }
    }
    Ok(())
}

fn query(text: &str) -> Query {
    Query::new(text).vector("here", &HERE)
}

async fn check_keys(db: &mut Db<'_>, name: &str, text: &str, matches: &[&Document]) -> Result<()> {
    let found =
        search::search(db, name, Search::new(query(text)).limit(0, KEYS).returning(&[])).await?;
    let mut keys: Vec<_> = found.hits.iter().map(|hit| str::from_utf8(&hit.key).unwrap()).collect();
    let mut expected: Vec<_> = matches.iter().map(|it| &*it.key).collect();
    keys.sort_unstable();
    expected.sort_unstable();
    assert_eq!((found.total as usize, keys), (expected.len(), expected), "{name}: {text}");
    Ok(())
}

async fn check_page(db: &mut Db<'_>, name: &str, text: &str, matches: &[&Document]) -> Result<()> {
    let page = Search::new(query(text)).sorted(SortBy::descending("number")).limit(2, 5);
    let found = search::search(db, name, page).await?.hits;
    let mut numbers: Vec<_> = matches.iter().map(|it| it.numbers.first().copied()).collect();
    numbers.sort_by(|one, other| other.partial_cmp(one).unwrap());
    let expected: Vec<_> = numbers.into_iter().skip(2).take(5).collect();
    assert_eq!(
        Vec::from_iter(found.iter().map(|hit| hit.sort_key.as_number())),
        expected,
        "{name}: {text}"
    );
    Ok(())
}

async fn check_nearest(
    db: &mut Db<'_>,
    name: &str,
    text: &str,
    matches: &[&Document],
) -> Result<()> {
    let nearest = Search::new(query(&format!("({text})=>[KNN 4 @vector $here]")));
    let found = search::search(db, name, nearest).await?.hits;
    let mut distances: Vec<_> = matches.iter().filter_map(|it| it.distance(HERE)).collect();
    distances.sort_by(f64::total_cmp);
    distances.truncate(4);
    assert_eq!(
        Vec::from_iter(found.iter().filter_map(|hit| hit.distance.as_number())),
        distances,
        "{name}: {text}"
    );
    Ok(())
}

async fn check_groups(
    db: &mut Db<'_>,
    name: &str,
    text: &str,
    matches: &[&Document],
) -> Result<()> {
    let reducers = vec![
        Reducer::new(Reduction::Count, "", "count"),
        Reducer::new(Reduction::Sum, "number", "sum"),
    ];
    let steps =
        [Step::Filter("exists(@title)".into()), Step::Group(vec!["title".into()], reducers)];
    let mut groups = BTreeMap::new();
    for row in search::aggregate(db, name, Aggregation::new(query(text), steps)).await? {
        let title = row.get("title").unwrap().as_bytes().unwrap().into_owned();
        groups.insert(title, ["count", "sum"].map(|it| row.get(it).unwrap().as_number().unwrap()));
    }
    let mut expected = BTreeMap::new();
    for document in matches.iter().filter(|it| it.title.is_some()) {
        let [count, sum] =
            expected.entry(document.title.clone().unwrap().into_bytes()).or_insert([0.0; 2]);
        *count += 1.0;
        *sum += document.numbers.first().unwrap_or(&0.0);
    }
    assert_eq!(groups, expected, "{name}: {text}");
    Ok(())
}

/// The transaction sees its own writes, and no one else does.
async fn transact(case: &Case, db: &mut Db<'_>, dice: &mut SmallRng) -> Result<()> {
    let mut scope = db.begin(KeySet::all()).await;
    let mut inside = db.within(&mut scope);
    write_some(&mut inside, dice).await;
    if dice.random_ratio(1, 4) {
        search::drop_index(&mut inside, INDEXES.choose(dice).unwrap().0, dice.random_ratio(1, 4))
            .await?;
        define(&mut inside).await?;
    }
    check(&mut inside, dice).await?;
    let mut tally = Default::default();
    check(&mut case.store().db(KeyspaceId(0), Default::default(), &mut tally), dice).await?;
    if dice.random() { db.commit(scope).await } else { Ok(()) }
}

/// Makes the definitions all or none, whenever the machine crashes.
async fn define_at_once(db: &mut Db<'_>) -> Result<()> {
    let mut scope = db.begin(KeySet::all()).await;
    define(&mut db.within(&mut scope)).await?;
    db.commit(scope).await
}

fn restart(case: &mut Case, dice: &mut SmallRng, old_files: &Directory) {
    if dice.random() {
        case.close();
    } else {
        case.machine.crash_at(case.machine.io_count() + dice.random_range(0..6));
        // A search puts these into the index, although some will not be durable.
        _ = case.apply(async |db| {
            write_some(db, dice).await;
            search::search(db, INDEXES[0].0, Search::new("*")).await
        });
        case.crash(dice.random());
    }
    match dice.random_range(0..6) {
        0 | 1 => copy_directory(&case.files(), &old_files.0),
        2 | 3 => copy_directory(&old_files.0, &case.files()),
        4 => damage_a_file(&case.files(), dice),
        _ => {}
    }
    case.skip(dice.random_range(0..100));
    case.open();
}

fn run(url: &str) {
    let seed = ferrokit_testing::seed();
    let steps = if ferrokit_testing::is_soak() { 3000 } else { 150 };
    let dice = &mut SmallRng::seed_from_u64(seed);
    let mut case = Case::new(url, seed);
    let old_files = Directory::new();
    case.run(define_at_once).unwrap();
    for step in 0..steps {
        case.run(async |db| {
            write_some(db, dice).await;
            Ok(())
        })
        .unwrap();
        let action = dice.random_range(0..100);
        println!("step {step}: {action}");
        match action {
            0..30 => case.skip(dice.random_range(0..100)),
            30..45 => case.run(async |db| transact(&case, db, dice).await).unwrap(),
            45..57 if url != "memory:" => restart(&mut case, dice, &old_files),
            // The job saves, while the next steps write.
            57..60 => case.skip(31_000),
            60..62 => case.run(async |db| db.swap(KeyspaceId(0), KeyspaceId(1)).await).unwrap(),
            62 => case.run(async |db| db.flush().await.and(define(db).await)).unwrap(),
            _ => {}
        }
        case.run(async |db| check(db, dice).await).unwrap();
    }
}

#[test]
fn queries_equal_brute_force_in_memory() {
    run("memory:");
}

#[test]
fn queries_equal_brute_force_over_crashes_of_hybridlog() {
    run("hybridlog:PATH?memory=4MiB&page=256KiB");
}

#[test]
fn queries_equal_brute_force_over_crashes_of_lsm() {
    run(LSM);
}
