//! [`Request`]: a query by labels.

use ferrokit_module::{Command, Result, require};

use crate::aggregate::Aggregator;
use crate::commands::range_request::{KEYWORDS, RangeRequest};
use crate::commands::words::{Words, aggregator};
use crate::errors::request_refusals;
use crate::filter::Filter;
use crate::read::{Query, Wanted};

request_refusals! {
    NO_FILTER = "missing FILTER argument";
    BOTH_LABELS = "cannot accept WITHLABELS and SELECT_LABELS together";
    NO_SELECTED = "SELECT_LABELS should have at least 1 parameter";
    MANY_SELECTED = "SELECTED_LABELS takes at most 1024 labels";
    BAD_REDUCER = "Invalid reducer type";
    GROUPED_AGGREGATORS = "GROUPBY is not allowed when multiple aggregators are specified";
    GROUPED_EXCLUSION = "EXCLUDEEMPTY is not allowed with GROUPBY";
}

const SELECTED_MAX: usize = 1024;
/// The words with which the options begin that no other range command has.
const OWN_KEYWORDS: [&str; 5] =
    ["WITHLABELS", "SELECTED_LABELS", "EXCLUDEEMPTY", "FILTER", "GROUPBY"];

pub(crate) struct Request {
    pub(super) filter: Filter,
    pub(super) shown: Shown,
    pub(super) form: Form,
}

/// The labels in the reply.
#[derive(Default)]
pub(super) enum Shown {
    #[default]
    None,
    All,
    Selected(Vec<Vec<u8>>),
}

/// What the reply lists.
pub(super) enum Form {
    Keys,
    LabelNames,
    LabelValues(Vec<u8>),
    Newest { latest: bool },
    Ranges { query: Query, excludes_empty: bool },
    Groups { query: Query, label: Vec<u8>, reducer: Aggregator },
}

/// The options that TS.MGET and TS.MRANGE share.
#[derive(Default)]
struct Common {
    filter: Option<Filter>,
    shown: Shown,
}

impl Request {
    pub(crate) fn query_index(args: Command<'_>) -> Result<Self> {
        Ok(Self { filter: Filter::parse(args.from(1))?, shown: Shown::None, form: Form::Keys })
    }

    pub(crate) fn query_labels(args: Command<'_>) -> Result<Self> {
        let mut words = Words::new(args, 1);
        let form = if words.take("LABELS") {
            Form::LabelNames
        } else if words.take("VALUES") {
            Form::LabelValues(words.word()?.to_vec())
        } else {
            return Err(words.unknown());
        };
        let filter =
            if words.take("FILTER") { Filter::parse(words.until(&[]))? } else { Filter::ALL };
        words.end().map(|()| Self { filter, shown: Shown::None, form })
    }

    pub(crate) fn get(args: Command<'_>) -> Result<Self> {
        let mut words = Words::new(args, 1);
        let mut common = Common::default();
        let mut latest = false;
        while words.peek().is_some() {
            if words.take("LATEST") {
                latest = true;
            } else if !common.take_option(&mut words)? {
                return Err(words.unknown());
            }
        }
        common.into_request(Form::Newest { latest })
    }

    pub(crate) fn range(args: Command<'_>, is_reversed: bool) -> Result<Self> {
        let mut words = Words::new(args, 1);
        let mut range = RangeRequest::begin(&mut words, is_reversed, 1)?;
        let mut common = Common::default();
        let mut excludes_empty = false;
        let mut grouping = None;
        while words.peek().is_some() {
            if words.take("EXCLUDEEMPTY") {
                excludes_empty = true;
            } else if words.take("GROUPBY") {
                grouping = Some((words.word()?.to_vec(), reducer(&mut words)?));
            } else if !common.take_option(&mut words)? {
                range.take_option(&mut words)?;
            }
        }
        let query = range.query(0)?.clone();
        let Some((label, reducer)) = grouping else {
            return common.into_request(Form::Ranges { query, excludes_empty });
        };
        require(!excludes_empty, GROUPED_EXCLUSION)?;
        let is_single = query.aggregation.as_ref().is_none_or(|it| it.aggregators.len() == 1);
        require(is_single, GROUPED_AGGREGATORS)?;
        common.into_request(Form::Groups { query, label, reducer })
    }

    pub(super) fn wanted(&self) -> Wanted<'_> {
        match &self.form {
            Form::Keys | Form::LabelNames | Form::LabelValues(_) => Wanted::Labels,
            Form::Newest { latest } => Wanted::Newest { latest: *latest },
            Form::Ranges { query, .. } | Form::Groups { query, .. } => Wanted::Rows(query),
        }
    }
}

impl Common {
    /// Returns whether the next option is one of these.
    fn take_option(&mut self, words: &mut Words<'_>) -> Result<bool> {
        let keywords = || [&KEYWORDS[..], &OWN_KEYWORDS].concat();
        if words.take("FILTER") {
            self.filter = Some(Filter::parse(words.until(&keywords()))?);
        } else if words.take("WITHLABELS") {
            require(!matches!(self.shown, Shown::Selected(_)), BOTH_LABELS)?;
            self.shown = Shown::All;
        } else if words.take("SELECTED_LABELS") {
            require(!matches!(self.shown, Shown::All), BOTH_LABELS)?;
            let names = words.until(&keywords());
            require(!names.is_empty(), NO_SELECTED)?;
            require(names.len() <= SELECTED_MAX, MANY_SELECTED)?;
            self.shown = Shown::Selected(names.into_iter().map(<[u8]>::to_vec).collect());
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    fn into_request(self, form: Form) -> Result<Request> {
        Ok(Request { filter: self.filter.ok_or(NO_FILTER)?, shown: self.shown, form })
    }
}

fn reducer(words: &mut Words<'_>) -> Result<Aggregator> {
    if !words.take("REDUCE") {
        return Err(words.unknown());
    }
    aggregator(words.word()?).ok().filter(|it| !it.needs_time()).ok_or(BAD_REDUCER)
}
