//! Real regions, linked by pipes, in paused time.

mod backlogs;
mod documents;
mod failures;
mod format;
mod members;
mod network;
mod server;
mod sessions;
mod simulation;
mod slow;
mod world;
