//! [`CallState`]: the host's side of one call, and the work of the imported functions.
//!
//! Every address and length comes from the guest, and is checked by [`Span`].

use std::ops::Range;

use ferrokit_protocol::{Protocol, Reply};

use crate::answer::{AnswerWriter, Part};
use crate::command_result::CommandResult;
use crate::{Call, KEPT_BUFFER_BYTES, Stop};

pub(crate) const BYTES_PER_FUEL: usize = 8;
const FUEL_PER_COMMAND: u64 = 1000;
const FUEL_PER_WORD: u64 = 10;
const WORDS_MAX: u32 = 1 << 20;
/// An address and a length.
const WORD_BYTES: u32 = 8;
const OUTSIDE: Stop = Stop("the function has passed an address outside its memory");

/// Bytes in the guest's memory, if the guest is right.
#[derive(Clone, Copy)]
pub(crate) struct Span {
    pub(crate) address: u32,
    pub(crate) len: u32,
}

impl Span {
    fn range(self) -> Range<usize> {
        let start = self.address as usize;
        start..start.saturating_add(self.len as usize)
    }

    fn of(self, memory: &[u8]) -> Result<&[u8], Stop> {
        memory.get(self.range()).ok_or(OUTSIDE)
    }

    /// Copies as many of the bytes as fit, and returns the fuel for that.
    fn fill(self, memory: &mut [u8], bytes: &[u8]) -> Result<u64, Stop> {
        let buffer = memory.get_mut(self.range()).ok_or(OUTSIDE)?;
        let len = buffer.len().min(bytes.len());
        buffer[..len].copy_from_slice(&bytes[..len]);
        Ok(fuel_for(len))
    }
}

#[derive(Default)]
pub(crate) struct CallState {
    /// The keys, then the other arguments.
    input: Vec<u8>,
    keys: Vec<Range<usize>>,
    arguments: Vec<Range<usize>>,
    /// A request is encoded like an array of strings in a reply.
    request: Reply,
    result: CommandResult,
    pub(crate) answer: AnswerWriter,
    /// The fuel that imported functions have used in this slice.
    pub(crate) fuel: u64,
    /// The limit of each buffer.
    bytes_max: usize,
}

impl CallState {
    /// The state must be new or cleared.
    pub(crate) fn begin<'a>(
        &mut self,
        call: Call<'_, impl Iterator<Item = &'a [u8]>>,
    ) -> Result<(), Stop> {
        // A guest gets lengths as signed numbers of 32 bits.
        self.bytes_max = call.limits.memory_bytes.min(i32::MAX as usize);
        self.answer.begin(call.protocol, self.bytes_max);
        for (index, argument) in call.arguments.enumerate() {
            let range = self.input.len()..self.input.len() + argument.len();
            if range.end + index * size_of_val(&range) > self.bytes_max {
                return Err(Stop("the arguments are larger than the memory limit"));
            }
            self.input.extend_from_slice(argument);
            let ranges = if index < call.keys { &mut self.keys } else { &mut self.arguments };
            ranges.push(range);
        }
        Ok(())
    }

    /// The memory of the arguments. The request and the answer reserve their own.
    pub(crate) fn input_bytes(&self) -> usize {
        let ranges = self.keys.capacity() + self.arguments.capacity();
        self.input.capacity() + ranges * size_of::<Range<usize>>()
    }

    pub(crate) fn clear(&mut self) {
        self.input.clear();
        self.input.shrink_to(KEPT_BUFFER_BYTES);
        for ranges in [&mut self.keys, &mut self.arguments] {
            ranges.clear();
            ranges.shrink_to(KEPT_BUFFER_BYTES / size_of::<Range<usize>>());
        }
        self.request.prepare(Protocol::Resp2, 0);
        self.request.shrink_to(KEPT_BUFFER_BYTES);
        self.result.clear();
        self.answer.clear();
        self.fuel = 0;
    }

    pub(crate) fn key(&mut self, memory: &mut [u8], index: u32, to: Span) -> Result<i32, Stop> {
        self.copy_input(memory, self.keys.get(index as usize).cloned(), to)
    }

    pub(crate) fn argument(
        &mut self,
        memory: &mut [u8],
        index: u32,
        to: Span,
    ) -> Result<i32, Stop> {
        self.copy_input(memory, self.arguments.get(index as usize).cloned(), to)
    }

    /// Encodes the command whose words are listed at `address`.
    pub(crate) fn set_request(
        &mut self,
        memory: &[u8],
        address: u32,
        count: u32,
    ) -> Result<(), Stop> {
        if !(1..=WORDS_MAX).contains(&count) {
            return Err(Stop("a command must have from 1 to 1048576 words"));
        }
        let words = Span { address, len: count * WORD_BYTES }.of(memory)?;
        self.request.prepare(Protocol::Resp2, self.bytes_max);
        self.request.array(count as usize);
        for word in words.as_chunks().0 {
            let word = u64::from_le_bytes(*word);
            self.request.bulk(Span { address: word as u32, len: (word >> 32) as u32 }.of(memory)?);
            if self.request.has_overflowed() {
                return Err(Stop("a command is larger than the memory limit"));
            }
        }
        self.fuel += FUEL_PER_COMMAND + FUEL_PER_WORD * u64::from(count);
        self.fuel += fuel_for(self.request().len());
        Ok(())
    }

    pub(crate) fn request(&self) -> &[u8] {
        self.request.unsent()
    }

    pub(crate) fn set_result(&mut self, encoded: &[u8]) -> Result<(), Stop> {
        if encoded.len() > self.bytes_max {
            return Err(Stop("the result of a command is larger than the memory limit"));
        }
        self.fuel += fuel_for(encoded.len());
        self.result.set(encoded);
        Ok(())
    }

    pub(crate) fn result_next(&mut self, memory: &mut [u8], address: u32) -> Result<i32, Stop> {
        let (kind, number) = self.result.advance()?;
        Span { address, len: 8 }.fill(memory, &number.to_le_bytes())?;
        Ok(kind as i32)
    }

    pub(crate) fn result_bytes(&mut self, memory: &mut [u8], to: Span) -> Result<(), Stop> {
        self.fuel += to.fill(memory, self.result.text())?;
        Ok(())
    }

    pub(crate) fn reply_string(&mut self, memory: &mut [u8], bytes: Span) -> Result<(), Stop> {
        self.fuel += fuel_for(bytes.len as usize);
        self.answer.push(Part::String(bytes.of(memory)?))
    }

    pub(crate) fn reply_status(&mut self, memory: &mut [u8], text: Span) -> Result<(), Stop> {
        // Each character of a line is looked at.
        self.fuel += u64::from(text.len);
        self.answer.push(Part::Status(text.of(memory)?))
    }

    pub(crate) fn reply_error(&mut self, memory: &mut [u8], text: Span) -> Result<(), Stop> {
        self.fuel += u64::from(text.len);
        let text = text.of(memory)?;
        self.answer.push(Part::Error { text, is_new: !self.result.is_error(text) })
    }

    fn copy_input(
        &mut self,
        memory: &mut [u8],
        range: Option<Range<usize>>,
        to: Span,
    ) -> Result<i32, Stop> {
        let bytes = range.map(|range| &self.input[range]);
        self.fuel += to.fill(memory, bytes.unwrap_or_default())?;
        Ok(bytes.map_or(-1, |bytes| bytes.len() as i32))
    }
}

fn fuel_for(bytes: usize) -> u64 {
    (bytes / BYTES_PER_FUEL) as u64
}
