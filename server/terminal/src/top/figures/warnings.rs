//! What an operator should know at once, in plain words.

use super::{Info, Node, property};

/// A replica reports to its primary every second.
const REPLICA_SILENCE_SECS_MAX: u64 = 10;
/// Causes of refused writes that are no fault, or that have a warning of their own.
const EXPECTED_CAUSES: [&str; 3] = ["loading", "read_only", "replica"];
const SYMPTOMS: [(&str, &str, &str); 6] = [
    ("loading", "1", "The server is loading its data."),
    ("aof_last_write_status", "err", "The log cannot be written."),
    ("rdb_last_bgsave_status", "err", "The last save has failed."),
    ("archive_last_status", "err", "Uploads to the archive fail."),
    ("master_link_status", "down", "This replica has no link to its primary."),
    ("engine_compaction_halted", "1", "Compaction has halted."),
];

/// The gravest first.
pub(crate) fn warnings(info: &Info) -> Vec<String> {
    let mut warnings = Vec::new();
    let mut causes = info.text("writes_refused_causes").unwrap_or_default().split_whitespace();
    if causes.any(|cause| !EXPECTED_CAUSES.contains(&cause)) {
        let reason = info.text("writes_refused_reason").unwrap_or_default();
        warnings.push(format!("Writes are refused: {reason}."));
    }
    if let Some(blocks @ 1..) = info.count("engine_damaged_blocks") {
        warnings.push(format!("Damaged blocks: {blocks}."));
    }
    let symptoms = SYMPTOMS.iter().filter(|(field, value, _)| info.is(field, value));
    warnings.extend(symptoms.map(|(_, _, warning)| (*warning).to_owned()));
    for Node { address, silence_secs, .. } in Node::replicas(info).filter(|it| it.is_healthy) {
        if let Some(secs) = silence_secs.filter(|secs| *secs > REPLICA_SILENCE_SECS_MAX) {
            warnings.push(format!("The replica {address} has been silent for {secs} s."));
        }
    }
    for (_, peer) in info.numbered("region_peer") {
        if let state @ ("down" | "paused") = property(peer, ',', "state") {
            warnings.push(format!("The region {} is {state}.", property(peer, ',', "name")));
        }
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_faults_are_warned_of() {
        let of = |text: &str| warnings(&Info::parse(text.as_bytes()));
        assert!(of("writes_refused_causes:replica\nengine_damaged_blocks:0").is_empty());
        assert_eq!(
            of("writes_refused_causes:device_full replica\nwrites_refused_reason:no space\n\
                slave0:ip=h,port=1,state=online,lag=11\nslave1:ip=h,port=2,state=online,lag=1"),
            ["Writes are refused: no space.", "The replica h:1 has been silent for 11 s."]
        );
        assert_eq!(
            of("region_peer0:name=eu,state=online\nregion_peer1:name=us,state=down"),
            ["The region us is down."]
        );
    }
}
