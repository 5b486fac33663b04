//! [`Query`]: which documents a search or an aggregation is about, and how they are found.

mod explain;
mod gather;
mod matches;
mod plan;
mod profile;
mod projection;
mod scaling;

use std::num::NonZero;
use std::ops::Bound;
use std::time::Duration;

use ferrokit_module::{Db, Result};

pub(crate) use self::explain::{explain, kind_of};
pub(crate) use self::gather::{take, visit_tags};
pub(crate) use self::matches::{Matches, Scores};
pub(crate) use self::plan::Plan;
pub(crate) use self::profile::{Cost, Profile, bare, operands_of};
pub(crate) use self::projection::Projection;
use crate::geo::Circle;
use crate::pace::Pace;
use crate::refusals::{self, shown, unsupported};
use crate::settings::Limits;
use crate::syntax::{self, Node, Tree};
use crate::words::{Words, parse_number};

const PARAMETERS_MAX: usize = 16_384;

/// A query in the language of FT.SEARCH, with the options that decide what it matches.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Query {
    /// Such as `@color:{red} shoe`.
    pub text: Vec<u8>,
    /// PARAMS: the values of `$name`.
    pub parameters: Vec<(String, Vec<u8>)>,
    /// DIALECT, from 1 to 4.
    pub dialect: u8,
    /// VERBATIM: words match only as they are written.
    pub is_verbatim: bool,
    /// NOSTOPWORDS.
    pub keeps_stop_words: bool,
    /// LANGUAGE. The default is that of the index.
    pub language: Option<String>,
    /// SCORER. The default is `search-default-scorer`.
    pub scorer: Option<String>,
    /// SLOP: the most words between those of the query.
    pub slop: Option<u32>,
    /// INORDER.
    pub is_in_order: bool,
    /// INFIELDS: the TEXT fields in which words are searched.
    pub in_fields: Option<Vec<String>>,
    /// INKEYS: the only keys that may match.
    pub in_keys: Option<Vec<Vec<u8>>>,
    /// TIMEOUT. Zero is none, and the default is `search-timeout`.
    pub timeout: Option<Duration>,
    /// BM25STD_TANH_FACTOR.
    tanh_factor: Option<NonZero<u32>>,
    /// FILTER and GEOFILTER.
    conditions: Vec<Node>,
}

impl Query {
    /// A query in dialect 2.
    pub fn new(text: impl AsRef<[u8]>) -> Self {
        Self {
            text: text.as_ref().to_vec(),
            parameters: Vec::new(),
            dialect: 2,
            is_verbatim: false,
            keeps_stop_words: false,
            language: None,
            scorer: None,
            slop: None,
            is_in_order: false,
            in_fields: None,
            in_keys: None,
            timeout: None,
            tanh_factor: None,
            conditions: Vec::new(),
        }
    }

    /// This query with a value for `$name`.
    #[must_use]
    pub fn parameter(mut self, name: &str, value: impl AsRef<[u8]>) -> Self {
        self.parameters.push((name.to_owned(), value.as_ref().to_vec()));
        self
    }

    /// This query with a vector of `f32` for `$name`.
    #[must_use]
    pub fn vector(self, name: &str, vector: &[f32]) -> Self {
        self.parameter(name, Vec::from_iter(vector.iter().flat_map(|it| it.to_le_bytes())))
    }

    /// Reads the text of a request's query.
    pub(crate) fn parse(words: &mut Words<'_>, limits: &Limits) -> Result<Self> {
        Ok(Self { dialect: limits.dialect, ..Self::new(words.bytes()?) })
    }

    pub(crate) fn tree(&self) -> Result<Tree> {
        if !(1..=4).contains(&self.dialect) {
            return Err(refusals::INVALID_DIALECT);
        }
        let mut tree = syntax::parse(&self.text, &self.parameters, self.dialect)?;
        if !self.conditions.is_empty() {
            let conditions = self.conditions.iter().cloned();
            tree.filter = Node::And([tree.filter].into_iter().chain(conditions).collect());
        }
        Ok(tree)
    }

    /// Starts the time of the query.
    pub(crate) fn pace(&self, db: &Db<'_>, limits: &Limits) -> Pace {
        Pace::new(&db.store().env().clock, self.timeout.unwrap_or(limits.timeout))
    }

    /// Reads an option that all commands with a query share, and refuses any other.
    pub(crate) fn parse_option(&mut self, option: &str, words: &mut Words<'_>) -> Result<()> {
        match option {
            "PARAMS" => self.parse_parameters(words.counted()?)?,
            "DIALECT" => self.dialect = words.integer().unwrap_or(0),
            "VERBATIM" => self.is_verbatim = true,
            "NOSTOPWORDS" => self.keeps_stop_words = true,
            "LANGUAGE" => self.language = Some(words.string()?),
            "SCORER" => self.scorer = Some(words.string()?),
            "BM25STD_TANH_FACTOR" => self.tanh_factor = Some(words.integer()?),
            "SLOP" => self.slop = words.integer::<i32>()?.try_into().ok(),
            "INORDER" => self.is_in_order = true,
            "INFIELDS" => self.in_fields = Some(words.counted()?.all(Words::string)?),
            "INKEYS" => self.in_keys = Some(words.counted()?.all(|it| Ok(it.bytes()?.to_vec()))?),
            "TIMEOUT" => self.timeout = Some(Duration::from_millis(words.integer()?)),
            // Stems and synonyms are always used, and the count is always exact.
            "EXPANDER" if ["DEFAULT", "SBSTEM", "SYNONYM"].iter().any(|it| words.take(it)) => {}
            "WITHCOUNT" | "WITHOUTCOUNT" => {}
            "FORMAT" if words.take("STRING") => {}
            "EXPANDER" | "FORMAT" => return Err(unsupported(format_args!("this {option}"))),
            "EXPLAINSCORE" => return Err(unsupported(option)),
            _ => return Err(words.unknown()),
        }
        Ok(())
    }

    fn parse_parameters(&mut self, mut words: Words<'_>) -> Result<()> {
        while !words.is_empty() {
            if self.parameters.len() == PARAMETERS_MAX {
                return Err(words.bad("too many parameters"));
            }
            self.parameters.push((words.string()?, words.bytes()?.to_vec()));
        }
        self.parameters.sort_by(|one, other| one.0.cmp(&other.0));
        match self.parameters.windows(2).find(|pair| pair[0].0 == pair[1].0) {
            Some(pair) => Err(refusals::duplicate_parameter(shown(&pair[0].0))),
            None => Ok(()),
        }
    }

    /// Reads what follows the FILTER of FT.SEARCH.
    pub(crate) fn parse_range(&mut self, words: &mut Words<'_>) -> Result<()> {
        let field = words.string()?;
        let mut bound = || {
            match words.bytes()? {
                [b'(', digits @ ..] => parse_number(digits).map(Bound::Excluded),
                digits => parse_number(digits).map(Bound::Included),
            }
            .ok_or_else(|| words.bad("not a number"))
        };
        self.conditions.push(Node::Range(field, (bound()?, bound()?)));
        Ok(())
    }

    /// Reads what follows GEOFILTER.
    pub(crate) fn parse_circle(&mut self, words: &mut Words<'_>) -> Result<()> {
        let field = words.string()?;
        let circle = Circle::new([words.float()?, words.float()?, words.float()?], words.bytes()?)?;
        self.conditions.push(Node::Within(field, circle));
        Ok(())
    }
}

impl From<&str> for Query {
    fn from(text: &str) -> Self {
        Self::new(text)
    }
}
