//! Optimistic transactions.

mod collections;
mod durability;
mod isolation;
mod limits;
mod retries;
mod values;

use std::pin::Pin;
use std::task::{Context, Waker};
use std::time::Duration;

use ferrokit::{EngineErrorKind, ErrorKind};

const SECOND: Duration = Duration::from_secs(1);
const INVALID: ErrorKind = ErrorKind::Engine(EngineErrorKind::InvalidArgument);

fn is_pending(future: &mut (impl Future + Unpin)) -> bool {
    Pin::new(future).poll(&mut Context::from_waker(Waker::noop())).is_pending()
}
