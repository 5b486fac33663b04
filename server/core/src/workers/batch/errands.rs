//! The consecutive requests of a pipeline for one other server go out in one errand.

use ferrokit_protocol::{ParseLimits, Parsed, parse_within};

use super::Batch;
use crate::commands::Caller;
use crate::workers::workspace::Workspace;

/// An errand takes no further request once it has taken so many bytes.
const ADDED_BYTES_MAX: usize = 256 << 10;

impl Batch<'_> {
    /// Adds the next requests to the errand of the last one. The batch must end afterwards.
    pub(super) async fn extend_errand(&mut self, limits: &ParseLimits) {
        let services = &self.desk.services;
        let Workspace { input, arguments, reply, scratch, .. } = &mut *self.workspace;
        let end = self.offset + ADDED_BYTES_MAX;
        while self.offset < end {
            let unread = input.unread().get(self.offset..).unwrap_or_default();
            arguments.reset();
            let Ok(Parsed::Request { len }) = parse_within(limits, unread, arguments) else {
                break;
            };
            let request = arguments.command(unread);
            let caller =
                Caller { services, session: self.session, tally: &mut self.tally, reply, scratch };
            if !caller.join_errand(services.registry.find(request), request).await {
                break;
            }
            self.last = self.offset;
            self.offset += len;
            self.commands += 1;
        }
        arguments.reset();
    }
}
