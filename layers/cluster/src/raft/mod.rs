//! Raft groups. openraft decides; this module gives it a log, a network, timers and a state machine.
//!
//! | file | subject |
//! |---|---|
//! | `types` | openraft's types, and their stored forms |
//! | `machine` | what a program's state machine must do |
//! | `log`, `log_start`, `compaction` | the one log of all groups |
//! | `pulse` | the one heartbeat of all groups |
//! | `staging` | the file that receives an image |
//! | `outbound`, `inbound` | the two ends of openraft's calls |
//! | `thrift` | the calls that are saved |
//! | `space`, `intake` | the room on the device, and what a follower takes when that is short |
//! | `shortages`, `relief` | what a leader knows of such followers, and does for them |
//! | `leadership` | what a leader can do |
//! | `replica`, `groups` | the life of one replica, and all of a node |
//! | `identity` | older copies and clones of a directory |
//! | `tally` | their state, summed up |
//! | `watchdog` | a device that hangs |

mod compaction;
mod groups;
mod identity;
mod inbound;
mod intake;
mod leadership;
mod log;
mod log_start;
mod machine;
mod outbound;
mod pulse;
mod relief;
mod replica;
mod shortages;
mod space;
mod staging;
mod tally;
mod thrift;
mod types;
mod watchdog;

pub use self::groups::Groups;
pub(crate) use self::groups::{Admit, check_log_exists, prepare_directory};
pub use self::leadership::{Deposed, Leadership, Placing};
pub use self::machine::{Image, Machine, Reservation};
pub use self::shortages::Room;
pub use self::space::Space;
