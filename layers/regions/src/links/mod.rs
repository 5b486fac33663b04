//! The protocol between regions, their members and their rounds. `docs/links.md` explains them.

mod admission;
mod copier;
mod dialer;
mod examination;
mod framing;
mod handshake;
mod homes;
mod link;
mod members;
mod merges;
mod message;
mod moves;
mod options;
mod primary;
mod receiver;
mod report;
mod rivals;
mod rounds;
mod sender;
mod sessions;
mod site;
mod skew;
mod sources;
mod status;
mod tasks;
mod upkeep;

pub(crate) use examination::Consent;
pub use handshake::redirect;
pub use homes::Homes;
pub use options::{Options, Tuning};
pub(crate) use primary::Primary;
pub use site::{Pass, Servers, Site, Stream};
pub use status::{PeerState, PeerStatus, Status};
