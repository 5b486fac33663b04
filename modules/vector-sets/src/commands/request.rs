//! Reads the arguments of VADD, VSIM and VRANGE.

use std::ops::Bound;

use ferrokit_module::work::Holding;
use ferrokit_module::{Command, Refusal, Result};
use ferrokit_vectors::{MAX_DIMENSIONS, Quantization};

use crate::filter::Filter;
use crate::operations::{AddOptions, SearchOptions};
use crate::refusals::{INVALID_DEGREE, INVALID_EPSILON, INVALID_VECTOR, INVALID_WIDTH};

/// In a list such as `[1,2]`, two bytes become a value in a list that grows by doubling.
const BYTES_PER_FILTER_BYTE: usize = 32;

/// The arguments of a request that are not yet read.
struct Arguments<'a> {
    args: Command<'a>,
    next: usize,
}

impl<'a> Arguments<'a> {
    fn behind_key(args: Command<'a>) -> Self {
        Self { args, next: 2 }
    }

    fn left(&self) -> usize {
        self.args.len() - self.next
    }

    fn take(&mut self) -> Option<&'a [u8]> {
        let argument = self.args.get(self.next)?;
        self.next += 1;
        Some(argument)
    }

    fn flag(&mut self, word: &str) -> bool {
        let is_there = self.left() > 0 && self.args.is(self.next, word);
        self.next += usize::from(is_there);
        is_there
    }

    /// Takes a word and its value, and returns that.
    fn option(&mut self, word: &str) -> Option<&'a [u8]> {
        (self.left() > 1 && self.flag(word)).then(|| self.take())?
    }

    /// Takes a word and its value, which must be a positive integer.
    fn positive(&mut self, word: &str, refusal: Refusal) -> Result<Option<usize>> {
        if self.option(word).is_none() {
            return Ok(None);
        }
        let number = self.args.integer(self.next - 1).ok().filter(|&number| number > 0);
        number.and_then(|number| usize::try_from(number).ok()).ok_or(refusal).map(Some)
    }

    fn vector(&mut self) -> Result<Vec<f32>> {
        if let Some(bytes) = self.option("FP32") {
            let (numbers, rest) = bytes.as_chunks();
            if !rest.is_empty() || !(1..=MAX_DIMENSIONS).contains(&numbers.len()) {
                return Err(INVALID_VECTOR);
            }
            return Ok(numbers.iter().map(|&number| f32::from_le_bytes(number)).collect());
        }
        let count = self.positive("VALUES", INVALID_VECTOR)?;
        let count = count.filter(|&count| count <= self.left().min(MAX_DIMENSIONS));
        let first = self.next;
        self.next += count.ok_or(INVALID_VECTOR)?;
        let numbers = (first..self.next).map(|at| self.args.float(at).map(|it| it as f32));
        numbers.collect::<Result<_>>().map_err(|_| INVALID_VECTOR)
    }
}

pub(super) struct Addition<'a> {
    pub(super) vector: Vec<f32>,
    pub(super) name: &'a [u8],
    pub(super) options: AddOptions<'a>,
}

impl<'a> Addition<'a> {
    pub(super) fn parse(args: Command<'a>) -> Result<Self> {
        let mut args = Arguments::behind_key(args);
        let reduce = args.positive("REDUCE", INVALID_VECTOR)?;
        let vector = args.vector()?;
        let name = args.take().ok_or_else(|| Refusal::wrong_arity("vadd"))?;
        let mut options = AddOptions { reduce, ..AddOptions::default() };
        while args.left() > 0 {
            if args.flag("NOQUANT") {
                options.quantization = Quantization::None;
            } else if args.flag("Q8") {
                options.quantization = Quantization::Q8;
            } else if args.flag("BIN") {
                options.quantization = Quantization::Binary;
            } else if let Some(width) = args.positive("EF", INVALID_WIDTH)? {
                options.width = width;
            } else if let Some(degree) = args.positive("M", INVALID_DEGREE)? {
                options.degree = degree;
            } else if let Some(attributes) = args.option("SETATTR") {
                options.attributes = Some(attributes);
            } else if !args.flag("CAS") {
                // CAS asks not to hold up other clients, which no VADD does.
                return Err(Refusal::text("ERR invalid option after element"));
            }
        }
        Ok(Self { vector, name, options })
    }
}

pub(super) struct Similarity<'a> {
    /// Without it, there is a vector.
    pub(super) element: Option<&'a [u8]>,
    pub(super) vector: Vec<f32>,
    pub(super) filter: Option<Filter>,
    of_filter: Holding,
    pub(super) with_scores: bool,
    /// All but the filter.
    pub(super) options: SearchOptions<'static>,
}

impl<'a> Similarity<'a> {
    pub(super) fn parse(args: Command<'a>) -> Result<Self> {
        let mut args = Arguments::behind_key(args);
        let element = args.option("ELE");
        let vector = if element.is_some() { Vec::new() } else { args.vector()? };
        let options = SearchOptions::default();
        let mut request = Self {
            element,
            vector,
            filter: None,
            of_filter: Holding::default(),
            with_scores: false,
            options,
        };
        while args.left() > 0 {
            request.parse_option(&mut args)?;
        }
        Ok(request)
    }

    fn parse_option(&mut self, args: &mut Arguments<'a>) -> Result<()> {
        const INVALID_EFFORT: Refusal = Refusal::text("ERR invalid FILTER-EF");

        if args.flag("WITHSCORES") {
            self.with_scores = true;
        } else if args.flag("WITHATTRIBS") {
            self.options.with_attributes = true;
        } else if args.flag("TRUTH") {
            self.options.exact = true;
        } else if let Some(count) = args.positive("COUNT", Refusal::text("ERR invalid COUNT"))? {
            self.options.count = count;
        } else if let Some(width) = args.positive("EF", INVALID_WIDTH)? {
            self.options.width = width;
        } else if let Some(effort) = args.positive("FILTER-EF", INVALID_EFFORT)? {
            self.options.effort = Some(effort);
        } else if args.option("EPSILON").is_some() {
            let epsilon = args.args.float(args.next - 1).map_err(|_| INVALID_EPSILON)?;
            self.options.epsilon = Some(epsilon);
        } else if let Some(text) = args.option("FILTER") {
            self.of_filter.raise_to(text.len() * BYTES_PER_FILTER_BYTE)?;
            self.filter = Some(Filter::parse(text)?);
        } else if !args.flag("NOTHREAD") {
            // NOTHREAD asks for the client's own thread, which every VSIM runs on.
            return Err(Refusal::text("ERR syntax error in VSIM command"));
        }
        Ok(())
    }
}

type Bounds<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);

/// The bounds of VRANGE.
pub(super) fn bounds<'a>(start: &'a [u8], end: &'a [u8]) -> Result<Bounds<'a>> {
    let bound = |text: &'a [u8], refusal| match text {
        b"-" | b"+" => Ok(Bound::Unbounded),
        [b'[', name @ ..] if !name.is_empty() => Ok(Bound::Included(name)),
        [b'(', name @ ..] if !name.is_empty() => Ok(Bound::Excluded(name)),
        _ => Err(Refusal::text(refusal)),
    };
    let first = bound(start, "ERR invalid start range format")?;
    let last = bound(end, "ERR invalid end range format")?;
    if start == b"+" || end == b"-" {
        return Err(Refusal::text(
            "ERR '-' can only be used as first argument, '+' only as second",
        ));
    }
    Ok((first, last))
}
