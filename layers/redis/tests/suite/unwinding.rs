//! A program may hold these types across `catch_unwind`, although they reserve memory.

use std::panic::{RefUnwindSafe, UnwindSafe};

use ferrokit_protocol::Reply;
use ferrokit_redis::dump::{PayloadReader, PayloadWriter};
use ferrokit_redis::{KeptRead, WatchList};

const fn is_unwind_safe<T: UnwindSafe + RefUnwindSafe>() {}

const _: () = is_unwind_safe::<(Reply, WatchList, KeptRead, PayloadReader<'_>, PayloadWriter)>();
