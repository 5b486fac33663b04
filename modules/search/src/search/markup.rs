//! HIGHLIGHT and SUMMARIZE.

use ferrokit_fulltext::{Highlighter, Summary, Tags};
use ferrokit_module::Result;

use super::Content;
use crate::pace::Pace;
use crate::schema::Schema;
use crate::value::{Row, Value};
use crate::words::Words;

/// A tag or a separator is repeated for each match in a text.
const MARK_BYTES_MAX: usize = 256;

#[derive(Debug, Clone, Default)]
pub(super) struct Markup {
    highlight: Option<Highlight>,
    summarize: Option<Summarize>,
}

#[derive(Debug, Clone)]
struct Highlight {
    /// If it is empty, all TEXT fields.
    fields: Vec<String>,
    open: String,
    close: String,
}

#[derive(Debug, Clone)]
struct Summarize {
    fields: Vec<String>,
    fragments: usize,
    words: usize,
    separator: String,
}

fn parse_mark(words: &mut Words<'_>) -> Result<String> {
    Some(words.string()?)
        .filter(|it| it.len() <= MARK_BYTES_MAX)
        .ok_or_else(|| words.bad("too long"))
}

impl Markup {
    pub(super) fn is_any(&self) -> bool {
        self.highlight.is_some() || self.summarize.is_some()
    }

    pub(super) fn parse_highlight(&mut self, words: &mut Words<'_>) -> Result<()> {
        let Tags { open, close } = Tags::default();
        let default = || Highlight { fields: Vec::new(), open: open.into(), close: close.into() };
        let highlight = self.highlight.get_or_insert_with(default);
        loop {
            if words.take("FIELDS") {
                highlight.fields.extend(words.counted()?.all(Words::string)?);
            } else if words.take("TAGS") {
                highlight.open = parse_mark(words)?;
                highlight.close = parse_mark(words)?;
            } else {
                return Ok(());
            }
        }
    }

    pub(super) fn parse_summarize(&mut self, words: &mut Words<'_>) -> Result<()> {
        let default = Summary::default();
        let summarize = self.summarize.get_or_insert(Summarize {
            fields: Vec::new(),
            fragments: default.fragments,
            words: default.words,
            separator: default.separator.into(),
        });
        loop {
            if words.take("FIELDS") {
                summarize.fields.extend(words.counted()?.all(Words::string)?);
            } else if words.take("FRAGS") {
                summarize.fragments = words.integer::<u16>()?.into();
            } else if words.take("LEN") {
                summarize.words = words.integer::<u16>()?.into();
            } else if words.take("SEPARATOR") {
                summarize.separator = parse_mark(words)?;
            } else {
                return Ok(());
            }
        }
    }

    pub(super) async fn apply(
        &self,
        highlighter: &Highlighter,
        schema: &Schema,
        content: &Content,
        row: &mut Row,
        pace: &mut Pace,
    ) -> Result<()> {
        for (name, value) in row.iter_mut() {
            let from = match content {
                Content::Properties(all) => {
                    all.iter().find(|it| it.1.as_bytes() == name).map(|it| it.0.as_bytes())
                }
                _ => Some(name),
            };
            let is_it = |known: &str| Some(known.as_bytes()) == from;
            let mut fields = schema.fields().iter().zip(&schema.text_ids);
            let found = fields.find(|(field, _)| is_it(&field.name) || is_it(&field.identifier));
            let (Some((field, Some(id))), Value::Text(bytes)) = (found, &*value) else { continue };
            let is_chosen = |names: &[String]| names.is_empty() || names.contains(&field.name);
            let highlight = self.highlight.as_ref().filter(|it| is_chosen(&it.fields));
            let tags = highlight.map(|it| Tags { open: &it.open, close: &it.close });
            let text = String::from_utf8_lossy(bytes);
            if let Some(it) = self.summarize.as_ref().filter(|it| is_chosen(&it.fields)) {
                let summary =
                    Summary { fragments: it.fragments, words: it.words, separator: &it.separator };
                *value = pace.run(highlighter.summarize(*id, &text, summary, tags)).await?.into();
            } else if let Some(tags) = tags {
                *value = pace.run(highlighter.highlight(*id, &text, tags)).await?.into();
            }
        }
        Ok(())
    }
}
