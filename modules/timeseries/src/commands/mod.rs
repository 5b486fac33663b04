//! The `TS.*` commands.

mod by_labels;
mod declarations;
mod range_request;
mod reads;
mod replies;
mod settings;
mod tailing;
mod words;
mod writes;

use ferrokit_module::OwnedCommand;

use self::by_labels::Request;
pub(crate) use self::declarations::declare;
use self::range_request::RangeRequest;
use self::words::Words;
use crate::chunk::Chunk;
use crate::filter::Filter;
use crate::options::Encoding;
use crate::stored::State;

/// Gives any bytes to each parser: as words that spaces separate, as a state and as a chunk.
pub fn fuzz(bytes: &[u8]) {
    let words = || bytes.split(|byte| *byte == b' ');
    let command = OwnedCommand::from_arguments([&b"ts"[..]].into_iter().chain(words()));
    let args = command.as_command();
    _ = Filter::parse(words());
    _ = (Request::range(args, false), Request::get(args), Request::query_labels(args));
    _ = RangeRequest::parse(&mut Words::new(args, 1), true, 2).map(|mut it| it.query(1).is_ok());
    _ = settings::options(&mut Words::new(args, 1), |_| Ok(false));
    _ = State::parse(bytes).map(|state| state.open_samples());
    if let Some(chunk) = Chunk::parse(&[0; 8], bytes) {
        _ = Encoding::ALL.map(|encoding| chunk.decode(encoding, &mut Vec::new()));
    }
}
