//! The options of FT.SEARCH.

use ferrokit_module::Result;

use super::markup::Markup;
use crate::order::SortBy;
use crate::query::Query;
use crate::settings::Limits;
use crate::words::Words;

/// A query, and which of its matches are returned in what form.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Search {
    /// What matches.
    pub query: Query,
    /// LIMIT: the matches to skip.
    pub offset: usize,
    /// LIMIT: the most matches to return.
    pub count: usize,
    /// SORTBY. Without it, KNN sorts by distance, and other queries by score.
    pub sort_by: Option<SortBy>,
    /// What is loaded of each match.
    pub content: Content,
    /// WITHSCORES.
    pub with_scores: bool,
    /// WITHPAYLOADS.
    pub with_payloads: bool,
    pub(crate) with_sort_keys: bool,
    pub(super) markup: Markup,
    /// With SCORER HAMMING, the PAYLOAD that those of the documents are compared with.
    pub(super) hamming: Option<Vec<u8>>,
}

/// What a search loads of each match.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Content {
    /// NOCONTENT.
    Nothing,
    /// All fields of a hash, or a JSON document as the property `$`; and any distances.
    All,
    /// RETURN: fields, paths or distances, each with its name in the result.
    Properties(Vec<(String, String)>),
}

impl Search {
    /// The first ten matches, with all their content.
    pub fn new(query: impl Into<Query>) -> Self {
        Self {
            query: query.into(),
            offset: 0,
            count: 10,
            sort_by: None,
            content: Content::All,
            with_scores: false,
            with_payloads: false,
            with_sort_keys: false,
            markup: Markup::default(),
            hamming: None,
        }
    }

    /// This search for another page.
    #[must_use]
    pub fn limit(self, offset: usize, count: usize) -> Self {
        Self { offset, count, ..self }
    }

    /// This search in another order.
    #[must_use]
    pub fn sorted(self, by: SortBy) -> Self {
        Self { sort_by: Some(by), ..self }
    }

    /// This search, but it loads only these fields, paths or distances.
    #[must_use]
    pub fn returning(self, properties: &[&str]) -> Self {
        let named = properties.iter().map(|it| ((*it).to_owned(), (*it).to_owned()));
        Self { content: Content::Properties(named.collect()), ..self }
    }

    /// Reads what follows the name of the index.
    pub(crate) fn parse(mut words: Words<'_>, limits: &Limits) -> Result<Self> {
        let mut search = Self::new(Query::parse(&mut words, limits)?);
        let mut has_content = true;
        let mut payload = &[][..];
        while let Some(option) = words.keyword() {
            match &*option {
                "NOCONTENT" => has_content = false,
                "PAYLOAD" => payload = words.bytes()?,
                _ => search.parse_option(&option, &mut words)?,
            }
        }
        if !has_content || search.content == Content::Properties(Vec::new()) {
            search.content = Content::Nothing;
        }
        let hamming = search.query.scorer.take_if(|name| name.eq_ignore_ascii_case("HAMMING"));
        search.hamming = hamming.map(|_| payload.to_vec());
        Ok(search)
    }

    fn parse_option(&mut self, option: &str, words: &mut Words<'_>) -> Result<()> {
        match option {
            "LIMIT" => {
                self.offset = words.integer()?;
                self.count = words.integer()?;
            }
            "SORTBY" => self.sort_by = Some(SortBy::parse(words)?),
            "RETURN" => {
                let properties = words.counted()?.all(Words::renaming)?;
                match &mut self.content {
                    Content::Properties(earlier) => earlier.extend(properties),
                    content => *content = Content::Properties(properties),
                }
            }
            "WITHSCORES" => self.with_scores = true,
            "WITHPAYLOADS" => self.with_payloads = true,
            "WITHSORTKEYS" => self.with_sort_keys = true,
            "FILTER" => self.query.parse_range(words)?,
            "GEOFILTER" => self.query.parse_circle(words)?,
            "HIGHLIGHT" => self.markup.parse_highlight(words)?,
            "SUMMARIZE" => self.markup.parse_summarize(words)?,
            _ => self.query.parse_option(option, words)?,
        }
        Ok(())
    }
}
