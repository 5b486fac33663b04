//! Random conditions, and their meaning for a document that is read straight from the store.

use ferrokit_module::geo::Position;
use ferrokit_module::{Db, Result};
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use serde_json::{Value, json};

pub(crate) const WORDS: [&str; 6] = ["ant", "antler", "bee", "beetle", "cow", "dog"];
pub(crate) const TAGS: [&str; 5] = ["red", "reed", "Green", "dark blue", "gray"];

/// What an index must know of a key.
#[derive(Debug, Clone, Default)]
pub(crate) struct Document {
    pub(crate) key: String,
    words: Vec<String>,
    tags: Option<Vec<String>>,
    pub(crate) numbers: Vec<f64>,
    place: Option<Position>,
    pub(crate) vector: Option<[f32; 2]>,
    pub(crate) title: Option<String>,
}

impl Document {
    /// `None` unless the key belongs into the index.
    pub(crate) async fn read(db: &mut Db<'_>, key: &str, is_json: bool) -> Result<Option<Self>> {
        let kind = db.type_of(key.as_bytes()).await?;
        let fields = match kind.as_ref().map(|kind| kind.name()) {
            Some("hash") if !is_json => read_hash(db, key).await?,
            Some("ReJSON-RL") if is_json => {
                let root = [ferrokit_json::Path::root()];
                let selected = ferrokit_json::select(db, key.as_bytes(), &root).await?.unwrap();
                serde_json::from_str(&selected[0][0].to_json()).unwrap()
            }
            _ => return Ok(None),
        };
        let is_empty = fields.as_object().is_some_and(|it| it.is_empty());
        Ok(Self::of(key, &fields).filter(|_| is_json || !is_empty))
    }

    fn of(key: &str, fields: &Value) -> Option<Self> {
        let all = |name: &str| match &fields[name] {
            Value::Null => Vec::new(),
            Value::Array(values) => values.clone(),
            value => vec![value.clone()],
        };
        if fields["hidden"] == "yes" {
            return None;
        }
        let degrees =
            |text: &str| text.split(',').map(|it| it.parse().unwrap()).collect::<Vec<f64>>();
        let tags =
            all("tags").iter().map(|tag| tag.as_str().unwrap().trim().to_lowercase()).collect();
        Some(Self {
            key: key.to_owned(),
            words: fields["text"].as_str().unwrap_or("").split(' ').map(str::to_owned).collect(),
            tags: fields.get("tags").map(|_| tags),
            numbers: all("number").iter().map(Value::as_f64).collect::<Option<_>>()?,
            place: fields["place"]
                .as_str()
                .map(degrees)
                .map(|it| Position::new(it[0], it[1]).unwrap()),
            vector: fields.get("vector").map(|it| serde_json::from_value(it.clone()).unwrap()),
            title: fields["title"].as_str().map(str::to_owned),
        })
    }

    /// The square of the distance. The numbers are small integers, so it is exact.
    pub(crate) fn distance(&self, [x, y]: [f32; 2]) -> Option<f64> {
        self.vector.map(|own| f64::from((own[0] - x).powi(2) + (own[1] - y).powi(2)))
    }
}

/// The fields of a hash, in the form that a JSON document has.
async fn read_hash(db: &mut Db<'_>, key: &str) -> Result<Value> {
    let mut fields = json!({});
    let mut keep = |name: &[u8], value: &[u8]| {
        let name = str::from_utf8(name).unwrap();
        let text = String::from_utf8_lossy(value);
        fields[name] = match name {
            "tags" => text.split(',').collect(),
            "number" => text.parse::<f64>().map_or(json!(text), |number| json!(number)),
            "vector" => value.as_chunks().0.iter().map(|it| f32::from_le_bytes(*it)).collect(),
            _ => json!(text),
        };
    };
    db.hash_scan(key.as_bytes(), 0, usize::MAX, &mut keep).await?;
    Ok(fields)
}

type Test = Box<dyn Fn(&Document) -> bool>;

/// A query, and the same as a function. `$here` is [`HERE`].
pub(crate) struct Condition {
    pub(crate) text: String,
    pub(crate) holds: Test,
}

pub(crate) const HERE: [f32; 2] = [3.0, 4.0];

fn condition(text: String, holds: impl Fn(&Document) -> bool + 'static) -> Condition {
    Condition { text, holds: Box::new(holds) }
}

impl Condition {
    pub(crate) fn random(dice: &mut SmallRng, depth: u32) -> Self {
        if depth == 0 || dice.random_ratio(1, 3) {
            return if dice.random_ratio(1, 3) {
                Self::on_text(dice)
            } else {
                Self::on_values(dice)
            };
        }
        let Self { text: left, holds: first } = Self::random(dice, depth - 1);
        let Self { text: right, holds: second } = Self::random(dice, depth - 1);
        match dice.random_range(0..6) {
            0 | 1 => condition(format!("({left} {right})"), move |it| first(it) && second(it)),
            2 | 3 => condition(format!("({left} | {right})"), move |it| first(it) || second(it)),
            4 => condition(format!("({left} ~{right})"), first),
            _ => condition(format!("-{left}"), move |it| !first(it)),
        }
    }

    fn on_text(dice: &mut SmallRng) -> Self {
        let word = *WORDS.choose(dice).unwrap();
        let next = *WORDS.choose(dice).unwrap();
        match dice.random_range(0..4) {
            0 => condition(format!("{word}*"), move |it| {
                it.words.iter().any(|it| it.starts_with(word))
            }),
            1 => condition(format!("@text:\"{word} {next}\""), move |it| {
                it.words.windows(2).any(|it| it == [word, next])
            }),
            _ => condition(word.to_owned(), move |it| it.words.iter().any(|it| it == word)),
        }
    }

    fn on_values(dice: &mut SmallRng) -> Self {
        let tag = *TAGS.choose(dice).unwrap();
        let low = f64::from(dice.random_range(-6..6));
        let high = low + f64::from(dice.random_range(0..6));
        let has_tag =
            |it: &Document, test: &dyn Fn(&String) -> bool| it.tags.iter().flatten().any(test);
        match dice.random_range(0..9) {
            0 | 1 => condition(format!("@tags:{{{tag} | gray}}"), move |it| {
                has_tag(it, &|it| *it == tag.to_lowercase() || it == "gray")
            }),
            2 => condition("@tags:{RE*}".into(), move |it| has_tag(it, &|it| it.starts_with("re"))),
            3 => condition("ismissing(@tags)".into(), |it| it.tags.is_none()),
            4 | 5 => condition(format!("@number:[({low} {high}]"), move |it| {
                it.numbers.iter().any(|it| low < *it && *it <= high)
            }),
            6 => {
                let center = Position::new(low + 0.3, high + 0.4).unwrap();
                let text = format!("@place:[{} {} 500 km]", center.longitude(), center.latitude());
                condition(text, move |it| it.place.is_some_and(|it| it.meters_to(center) <= 5e5))
            }
            7 => condition("@vector:[VECTOR_RANGE 20.5 $here]".into(), |it| {
                it.distance(HERE).is_some_and(|it| it <= 20.5)
            }),
            _ => condition("*".into(), |_| true),
        }
    }
}
