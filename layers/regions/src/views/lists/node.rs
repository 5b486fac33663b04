//! [`Node`]: a node of an index, and its stored form.
//!
//! ```text
//! node = height (1) span*
//! span = flags [writer (8)] [kept added digit*] offset [count] [child]
//! ```
//!
//! `flags` is 4 × the number of the writer within the node, + 2 with digits, + 1 with a count. Only
//! a new number is followed by its writer. A span keeps some words of the position before it as its
//! first digits. The other digits and the offset are differences, in zigzag form. All are LEB128.

use ferrokit_primitives::leb128;
use smallvec::SmallVec;

use super::position::{Position, Words};

const LEAF_SPANS_MAX: usize = 96;
const INNER_SPANS_MAX: usize = 32;
/// Bounds that no list reaches. They keep damage from overflowing a sum or the stack.
const HEIGHT_MAX: u8 = 16;
const COUNT_MAX: u64 = 1 << 48;

const HAS_COUNT: u64 = 1;
const HAS_DIGITS: u64 = 2;

/// Adjacent elements. In a leaf they are a *run*, whose offsets rise by one.
pub(super) struct Span {
    pub(super) first: Position,
    pub(super) count: usize,
    /// Above the leaves, the number of the node that has them.
    pub(super) number: u64,
    /// That node, once it has been read.
    pub(super) child: Option<Box<Node>>,
}

impl Span {
    pub(super) fn run(first: Position, count: usize) -> Self {
        Self { first, count, number: 0, child: None }
    }

    /// Returns how many positions of a run are below one, and whether the run has it.
    pub(super) fn rank_in_run(&self, position: &Position) -> (usize, bool) {
        let offset = match position.words().strip_prefix(self.first.digits()) {
            Some([offset, ..]) => *offset,
            _ => return (if *position < self.first { 0 } else { self.count }, false),
        };
        let rank = offset.saturating_sub(self.first.offset()).min(self.count as u64 - 1) as usize;
        let order = self.first.plus(rank).cmp(position);
        (rank + usize::from(order.is_lt()), order.is_eq())
    }
}

#[derive(Default)]
pub(super) struct Node {
    /// 0 in a leaf.
    pub(super) height: u8,
    pub(super) spans: Vec<Span>,
    pub(super) is_changed: bool,
}

impl Node {
    pub(super) fn count(&self) -> usize {
        self.spans.iter().map(|span| span.count).sum()
    }

    pub(super) fn spans_max(&self) -> usize {
        if self.height == 0 { LEAF_SPANS_MAX } else { INNER_SPANS_MAX }
    }

    /// Returns the span that has a rank, or else the last one, and the rank within it.
    pub(super) fn locate(&self, mut rank: usize) -> (usize, usize) {
        let mut index = 0;
        while index + 1 < self.spans.len() && rank >= self.spans[index].count {
            rank -= self.spans[index].count;
            index += 1;
        }
        (index, rank)
    }

    pub(super) fn insert_in_leaf(&mut self, rank: usize, position: Position) {
        let index = self.cut(rank);
        self.spans.insert(index, Span::run(position, 1));
        self.join_runs(index + 1);
        self.join_runs(index);
    }

    /// The leaf must have this rank.
    pub(super) fn remove_in_leaf(&mut self, rank: usize) {
        let index = self.cut(rank);
        let run = &mut self.spans[index];
        run.first = run.first.plus(1);
        run.count -= 1;
        if run.count == 0 {
            self.spans.remove(index);
            self.join_runs(index);
        }
    }

    /// Makes a run begin at a rank, and returns its index.
    fn cut(&mut self, rank: usize) -> usize {
        let (index, within) = self.locate(rank);
        let Some(run) = self.spans.get_mut(index).filter(|_| within > 0) else { return index };
        if within < run.count {
            let rest = Span::run(run.first.plus(within), run.count - within);
            run.count = within;
            self.spans.insert(index + 1, rest);
        }
        index + 1
    }

    /// Joins a run to the one before it, if it continues that.
    fn join_runs(&mut self, index: usize) {
        if let Some([.., left, right]) = self.spans.get_mut(..=index)
            && left.first.plus(left.count) == right.first
        {
            left.count += right.count;
            self.spans.remove(index);
        }
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.push(self.height);
        let mut coder = Coder::default();
        let mut before: &[u64] = &[];
        for span in &self.spans {
            coder.push(out, span, before);
            if self.height > 0 {
                leb128::push(out, span.number);
            }
            before = span.first.words();
        }
    }

    pub(super) fn decode(mut rest: &[u8]) -> Option<Self> {
        let height = rest.split_off_first().copied().filter(|it| *it <= HEIGHT_MAX)?;
        let mut node = Self { height, ..Self::default() };
        node.spans.reserve(node.spans_max().min(rest.len() / 2));
        let mut coder = Coder::default();
        while node.spans.len() < node.spans_max() {
            let before = node.spans.last().map_or(&[][..], |it| it.first.words());
            let mut span = coder.take(&mut rest, before)?;
            if height > 0 {
                span.number = leb128::take(&mut rest)?;
            }
            node.spans.push(span);
            if rest.is_empty() {
                return Some(node);
            }
        }
        None
    }
}

/// What the earlier spans of a node have said.
#[derive(Default)]
struct Coder {
    writers: SmallVec<[u64; 4]>,
    /// The last offset without digits, and the last with some.
    offsets: [u64; 2],
}

impl Coder {
    fn push(&mut self, out: &mut Vec<u8>, span: &Span, before: &[u64]) {
        let writer = span.first.writer();
        let digits = span.first.digits();
        let known = self.writers.iter().position(|it| *it == writer);
        let flags = 4 * known.unwrap_or(self.writers.len()) as u64
            + HAS_DIGITS * u64::from(!digits.is_empty())
            + HAS_COUNT * u64::from(span.count > 1);
        leb128::push(out, flags);
        if known.is_none() {
            self.writers.push(writer);
            out.extend(writer.to_le_bytes());
        }
        if !digits.is_empty() {
            let kept = digits.iter().zip(before).take_while(|(a, b)| a == b).count();
            leb128::push(out, kept as u64);
            leb128::push(out, (digits.len() - kept) as u64);
            for (index, digit) in digits.iter().enumerate().skip(kept) {
                push_difference(out, *digit, before.get(index).copied().unwrap_or(0));
            }
        }
        let offset = &mut self.offsets[usize::from(!digits.is_empty())];
        push_difference(out, span.first.offset(), *offset);
        *offset = span.first.offset();
        if span.count > 1 {
            leb128::push(out, span.count as u64);
        }
    }

    fn take(&mut self, rest: &mut &[u8], before: &[u64]) -> Option<Span> {
        let flags = leb128::take(rest)?;
        let number = usize::try_from(flags / 4).ok()?;
        if number == self.writers.len() {
            self.writers.push(u64::from_le_bytes(rest.split_off(..8)?.try_into().ok()?));
        }
        let mut words = Words::new();
        if flags & HAS_DIGITS != 0 {
            words.extend_from_slice(before.get(..usize::try_from(leb128::take(rest)?).ok()?)?);
            for _ in 0..leb128::take(rest)? {
                words.push(take_difference(rest, before.get(words.len()).copied().unwrap_or(0))?);
            }
        }
        let offset = &mut self.offsets[usize::from(!words.is_empty())];
        *offset = take_difference(rest, *offset)?;
        words.push(*offset);
        words.push(*self.writers.get(number)?);
        let count = match flags & HAS_COUNT {
            0 => 1,
            _ => leb128::take(rest).filter(|count| (2..COUNT_MAX).contains(count))?,
        };
        Some(Span::run(Position::of_words(words)?, count.try_into().ok()?))
    }
}

fn push_difference(out: &mut Vec<u8>, word: u64, base: u64) {
    let difference = word.wrapping_sub(base).cast_signed();
    leb128::push(out, ((difference << 1) ^ (difference >> 63)).cast_unsigned());
}

fn take_difference(rest: &mut &[u8], base: u64) -> Option<u64> {
    let zigzag = leb128::take(rest)?;
    Some(base.wrapping_add((zigzag >> 1) ^ (zigzag & 1).wrapping_neg()))
}
