//! [`Bell`]: lets a waker end a `poll` of sockets.

use std::io::{self, Read, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::task::Wake;

/// It is readable from a wake-up until it is silenced.
pub(super) struct Bell {
    heard: UnixStream,
    rung: UnixStream,
}

impl Bell {
    pub(crate) fn new() -> io::Result<Arc<Self>> {
        let (heard, rung) = UnixStream::pair()?;
        heard.set_nonblocking(true)?;
        rung.set_nonblocking(true)?;
        Ok(Arc::new(Self { heard, rung }))
    }

    pub(super) fn silence(&self) {
        _ = (&self.heard).read(&mut [0; 64]);
    }
}

impl AsFd for Bell {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.heard.as_fd()
    }
}

impl Wake for Bell {
    fn wake(self: Arc<Self>) {
        // A full socket is readable already.
        _ = (&self.rung).write(&[0]);
    }
}
