//! [`Tiers`]: where the data is. Each engine has its own fields for that.

use super::Info;

/// In bytes. `None` if the server does not report that tier.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Tiers {
    pub(crate) memory: Option<u64>,
    pub(crate) disk: Option<u64>,
    pub(crate) cloud: Option<u64>,
}

const MEMORY_FIELDS: [&str; 5] = [
    // hybridlog
    "engine_pages_used_bytes",
    // lsm
    "engine_memory_bytes",
    // dash
    "engine_region_taken_bytes",
    // logmap
    "engine_data_bytes",
    // memory, and Redis
    "used_memory",
];

impl Tiers {
    pub(crate) fn of(info: &Info) -> Self {
        let levels = (0..).map_while(|level| info.count(&format!("engine_level{level}_bytes")));
        let lsm_files = levels.chain(info.count("engine_value_file_bytes"));
        Self {
            memory: MEMORY_FIELDS.iter().find_map(|field| info.count(field)),
            disk: info
                .count("engine_segments_disk_bytes")
                .or(lsm_files.reduce(u64::saturating_add)),
            cloud: info.count("engine_segments_object_bytes"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tiers(fields: &str) -> [Option<u64>; 3] {
        let tiers = Tiers::of(&Info::parse(fields.replace(' ', "\n").as_bytes()));
        [tiers.memory, tiers.disk, tiers.cloud]
    }

    #[test]
    fn each_engine_has_its_tiers() {
        let hybridlog = "used_memory:9 engine_data_bytes:9 engine_pages_used_bytes:1 \
                         engine_segments_disk_bytes:2 engine_segments_object_bytes:3";
        assert_eq!(tiers(hybridlog), [Some(1), Some(2), Some(3)]);
        let lsm = "engine_memory_bytes:1 engine_level0_bytes:2 engine_level0_read_bytes:99 \
                   engine_level1_bytes:4 engine_value_file_bytes:8";
        assert_eq!(tiers(lsm), [Some(1), Some(14), None]);
        assert_eq!(tiers("used_memory:9"), [Some(9), None, None]);
    }
}
