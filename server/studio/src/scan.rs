//! [`Scan`]: repeats a command of the SCAN family until it has a page.
//!
//! A cluster takes a call for each range of slots, and a rare pattern takes many. From the browser,
//! each would cost a round trip.

use std::time::Duration;

use ferrokit_engine::Clock;
use tokio::time::timeout;

use crate::connection::{Connection, scalars_of};
use crate::responses::Failure;

const TIME_MAX: Duration = Duration::from_secs(5);
const BYTES_MAX: usize = 8 << 20;
/// A shard that is down must not hold back what the others have given.
const FURTHER_CALL_TIME: Duration = Duration::from_secs(2);

pub(crate) struct Scan {
    pub(crate) words: Vec<Vec<u8>>,
    /// Which of the words is the cursor.
    pub(crate) cursor_index: usize,
    /// So many strings make a page.
    pub(crate) wanted: usize,
    /// No call begins after this.
    pub(crate) time: Duration,
}

pub(crate) struct Page {
    /// Those of the calls that have succeeded.
    pub(crate) replies: Vec<u8>,
    pub(crate) is_connection_usable: bool,
}

impl Scan {
    /// Fails only if the first call does. The next page begins with any other that has failed.
    pub(crate) async fn run(
        mut self,
        connection: &mut Connection,
        clock: &dyn Clock,
    ) -> Result<Page, Failure> {
        let deadline = clock.monotonic() + self.time.min(TIME_MAX);
        let mut replies = self.call(connection).await?;
        while !self.has_enough() && replies.len() < BYTES_MAX && clock.monotonic() < deadline {
            match timeout(FURTHER_CALL_TIME, self.call(connection)).await {
                Ok(Ok(reply)) => replies.extend(reply),
                _ => return Ok(Page { replies, is_connection_usable: false }),
            }
        }
        Ok(Page { replies, is_connection_usable: true })
    }

    fn has_enough(&self) -> bool {
        self.wanted == 0 || self.words.get(self.cursor_index).is_none_or(|cursor| cursor == b"0")
    }

    async fn call(&mut self, connection: &mut Connection) -> Result<Vec<u8>, Failure> {
        let reply = connection.ask(&Vec::from_iter(self.words.iter().map(Vec::as_slice))).await?;
        let mut strings = scalars_of(&reply);
        let cursor = self.words.get_mut(self.cursor_index).zip(strings.next());
        let (cursor, next) = cursor.ok_or_else(|| Failure::malformed("scan"))?;
        *cursor = next.to_vec();
        self.wanted = self.wanted.saturating_sub(strings.count());
        Ok(reply)
    }
}
