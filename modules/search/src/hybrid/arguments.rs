//! The arguments of FT.HYBRID.
//!
//! They come in three sections: SEARCH, VSIM, and what is made of their matches. Within a section,
//! the options may have any order.

use ferrokit_module::Result;

use super::fusion::{ALPHA, BETA};
use super::{Fusion, Hybrid, Neighbors, Similarity};
use crate::aggregate::{CursorOptions, Step};
use crate::order::SortBy;
use crate::query::Query;
use crate::refusals::{refusal, unsupported};
use crate::settings::Limits;
use crate::syntax::argument_of;
use crate::words::Words;

const SCORE_AS: &str = "YIELD_SCORE_AS";
/// A repetition of these would replace what they have said before.
const SINGLE_OPTIONS: [&str; 3] = ["COMBINE", "LIMIT", "SORTBY"];

impl Hybrid {
    /// Reads what follows the name of the index.
    pub(crate) fn parse(
        mut words: Words<'_>,
        limits: &Limits,
    ) -> Result<(Self, Option<CursorOptions>)> {
        if !words.take("SEARCH") {
            return Err(refusal!("SEARCH argument is required"));
        }
        let mut query = Query::parse(&mut words, limits)?;
        // Dialect 1 has no parameters.
        query.dialect = query.dialect.max(2);
        let mut text_score_as = None;
        while !words.take("VSIM") {
            match &*words.keyword().ok_or_else(|| refusal!("VSIM argument is required"))? {
                SCORE_AS => text_score_as = Some(words.string()?),
                option => query.parse_option(option, &mut words)?,
            }
        }
        let mut similarity = Similarity::new(&words.property()?, &[]);
        let vector = words.bytes()?;
        similarity.parse_options(&mut words)?;
        let mut hybrid = Self { text_score_as, ..Self::new(query, similarity) };
        let cursor = hybrid.parse_options(words, limits)?;
        hybrid.similarity.vector = argument_of(vector, &hybrid.query.parameters)?.to_vec();
        Ok((hybrid, cursor))
    }

    fn parse_options(
        &mut self,
        mut words: Words<'_>,
        limits: &Limits,
    ) -> Result<Option<CursorOptions>> {
        let mut cursor = None;
        let mut given = Vec::new();
        while let Some(mut option) = words.keyword() {
            match &*option {
                "WITHCURSOR" => cursor = Some(CursorOptions::parse(&mut words, limits)?),
                // It allows any order, and that of the scores costs nothing.
                "NOSORT" => option = "SORTBY".to_owned(),
                _ => self.parse_option(&option, &mut words)?,
            }
            if SINGLE_OPTIONS.contains(&&*option) {
                if given.contains(&option) {
                    return Err(refusal!("{option} is given more than once"));
                }
                given.push(option);
            }
        }
        let shapes_fused_rows = !self.steps.is_empty() || !self.sort_by.is_empty();
        if cursor.is_some() && (shapes_fused_rows || given.iter().any(|it| it == "LIMIT")) {
            return Err(unsupported("WITHCURSOR with a step, SORTBY or LIMIT"));
        }
        Ok(cursor)
    }

    fn parse_option(&mut self, option: &str, words: &mut Words<'_>) -> Result<()> {
        match option {
            "COMBINE" => self.parse_fusion(words)?,
            SCORE_AS => self.score_as = Some(words.string()?),
            "LOAD" if words.take("*") => self.loads_all = true,
            "LOAD" => self.loads.extend(words.counted()?.all(Words::renaming)?),
            "SORTBY" => self.sort_by = words.counted()?.all(SortBy::parse)?,
            "LIMIT" => {
                self.offset = words.integer()?;
                self.count = words.integer()?;
            }
            "APPLY" => self.steps.push(Step::parse_apply(words)?),
            "FILTER" => self.steps.push(Step::Filter(words.string()?)),
            "GROUPBY" => self.steps.push(Step::parse_group(words)?),
            "PARAMS" | "TIMEOUT" | "DIALECT" | "FORMAT" | "EXPLAINSCORE" => {
                self.query.parse_option(option, words)?;
            }
            _ => return Err(words.unknown()),
        }
        Ok(())
    }

    fn parse_fusion(&mut self, words: &mut Words<'_>) -> Result<()> {
        if words.take("LINEAR") {
            self.fusion = Fusion::Linear { alpha: ALPHA, beta: BETA };
        } else if !words.take("RRF") {
            return Err(words.bad("the method is RRF or LINEAR"));
        }
        // redis-py leaves out the count of no arguments.
        if !words.has_count() {
            return Ok(());
        }
        let mut words = words.counted()?;
        while let Some(option) = words.keyword() {
            match (&*option, &mut self.fusion) {
                ("CONSTANT", Fusion::ReciprocalRank { constant }) => *constant = words.float()?,
                ("ALPHA", Fusion::Linear { alpha, .. }) => *alpha = words.float()?,
                ("BETA", Fusion::Linear { beta, .. }) => *beta = words.float()?,
                ("WINDOW", _) => self.window = words.integer()?,
                (SCORE_AS, _) => self.score_as = Some(words.string()?),
                _ => return Err(words.unknown()),
            }
        }
        Ok(())
    }
}

impl Similarity {
    /// Stops before the first word of the next section. A second FILTER is a step.
    fn parse_options(&mut self, words: &mut Words<'_>) -> Result<()> {
        let mut has_method = false;
        loop {
            if !has_method && words.take("KNN") {
                self.parse_method(words.counted()?, "K")?;
                has_method = true;
            } else if !has_method && words.take("RANGE") {
                self.parse_method(words.counted()?, "RADIUS")?;
                has_method = true;
            } else if self.filter.is_none() && words.take("FILTER") {
                self.parse_filter(words)?;
            } else if !self.parse_option(words)? {
                return Ok(());
            }
        }
    }

    /// Reads the arguments of KNN or RANGE, which differ in the one that they require.
    fn parse_method(&mut self, mut words: Words<'_>, required: &str) -> Result<()> {
        let is_nearest = required == "K";
        let mut neighbors = None;
        loop {
            if is_nearest && words.take("K") {
                neighbors = Some(Neighbors::Nearest(words.integer()?));
            } else if is_nearest && words.take("EF_RUNTIME") {
                self.ef_runtime = Some(words.integer()?);
            } else if !is_nearest && words.take("RADIUS") {
                neighbors = Some(Neighbors::Within(words.float()?));
            } else if !is_nearest && words.take("EPSILON") {
                self.epsilon = Some(words.float()?);
            } else if !self.parse_option(&mut words)? {
                break;
            }
        }
        words.end()?;
        self.neighbors =
            neighbors.ok_or_else(|| refusal!("Missing required argument {required}"))?;
        Ok(())
    }

    /// The filter may have a count, which then also covers its policy.
    fn parse_filter(&mut self, words: &mut Words<'_>) -> Result<()> {
        if !words.has_count() {
            self.filter = Some(words.bytes()?.to_vec());
            return Ok(());
        }
        let mut words = words.counted()?;
        self.filter = Some(words.bytes()?.to_vec());
        while self.parse_option(&mut words)? {}
        words.end()
    }

    /// Reads an option that may stand inside a count or outside. Returns `false` if there is none.
    fn parse_option(&mut self, words: &mut Words<'_>) -> Result<bool> {
        if words.take(SCORE_AS) {
            self.score_as = Some(words.string()?);
        } else if words.take("POLICY") {
            self.is_exhaustive = words.take("ADHOC") || words.take("ADHOC_BF");
            if !self.is_exhaustive && !words.take("BATCHES") {
                return Err(words.bad("the policy is ADHOC or BATCHES"));
            }
        } else if words.take("BATCH_SIZE") {
            // The graph is filtered while it is searched, so there are no batches.
            words.integer::<usize>()?;
        } else if words.take("SHARD_K_RATIO") {
            // Each shard returns all its nearest.
            let ratio = words.float()?;
            if ratio <= 0.0 || ratio > 1.0 {
                return Err(words.bad("the ratio is above 0, and at most 1"));
            }
        } else {
            return Ok(false);
        }
        Ok(true)
    }
}
