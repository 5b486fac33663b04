//! `kill -9` under durable writes: see `ferrokit_conformance::kill9`.

use ferrokit_conformance::kill9;
use ferrokit_dash::{Backend, DashEngine, PoolConfig};

/// The process that is killed knows only its directory, so that names the backend.
const EMULATED: &str = "dash-emulated";

fn main() {
    let open: kill9::Open = |host, directory| {
        let mut config = PoolConfig::new(directory);
        // A round writes back and recycles its log.
        config.log_bytes = 256 << 10;
        config.backend =
            if directory.contains(EMULATED) { Backend::Emulated } else { Backend::File };
        Ok(DashEngine::open_pool(host, &config)?)
    };
    for name in ["dash-file", EMULATED] {
        kill9::run(open, &format!("{}/{name}", env!("CARGO_TARGET_TMPDIR")));
    }
}
