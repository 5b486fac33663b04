//! Real files, through each backend.

mod cold_reads;
#[path = "../common/mod.rs"]
mod common;
mod fs_backends;
mod io_stress;
