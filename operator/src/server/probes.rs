//! How the kubelet tells whether a server has started, is ready, or hangs.

use serde_json::json;

use super::pods::{
    ADMIN_PORT, AUTHORITY_PATH, CERTIFICATE_PATH, CLIENT_PORT, KEY_PATH, METRICS_PORT,
    OPERATOR_USER,
};
use crate::api::cluster::ClusterSpec;
use crate::workloads::template::{Container, LIVENESS_TIMEOUT_SECONDS};

/// The exit code of `timeout` when the time is up.
const SILENT: u32 = 124;
/// A server that hangs during its start counts as started after so long. Only then does the kubelet
/// begin to probe its liveness. It does not become ready that way, since `/ready` is silent too.
const STARTUP_SILENCE_SECONDS: u32 = 120;
/// For starting the client, and for the further questions.
const SPARE_SECONDS: u32 = 5;

pub fn add(container: &mut Container, spec: &ClusterSpec, is_witness: bool) {
    let client = client(spec);
    // The disruption budget must wait until this pod's shard can fail over again. As a probe of
    // readiness, this would take a primary out of its service together with its replica.
    let has_started = has_started(&format!("{client} -p $port"), is_witness);
    let startup = format!(
        "{}; [ $code = {SILENT} ] || {{ {has_started}; }}",
        ping(&client, STARTUP_SILENCE_SECONDS)
    );
    container.fields["startupProbe"] = json!({
        "exec": {"command": ["sh", "-c", startup]},
        "periodSeconds": 2,
        "timeoutSeconds": STARTUP_SILENCE_SECONDS + SPARE_SECONDS,
        // A restart would not help a pod that waits for others.
        "failureThreshold": i32::MAX,
    });
    let ready = json!({"path": "/ready", "port": METRICS_PORT.0});
    container.fields["readinessProbe"] =
        json!({"httpGet": ready, "periodSeconds": 5, "timeoutSeconds": 5});
    // Any reply is a sign of life, also LOADING, BUSY, WRONGPASS and a lack of room for clients.
    let liveness = format!(
        "{}; [ $code != {SILENT} ]",
        ping(&client, LIVENESS_TIMEOUT_SECONDS - SPARE_SECONDS)
    );
    container.probe_liveness(json!({"exec": {"command": ["sh", "-c", liveness]}}));
}

fn client(spec: &ClusterSpec) -> String {
    let client = format!("ferrokit-server cli --user {OPERATOR_USER}");
    match spec.tls {
        Some(_) => format!(
            "{client} --tls --cacert {AUTHORITY_PATH} --cert {CERTIFICATE_PATH} --key {KEY_PATH}"
        ),
        None => client,
    }
}

/// Sets `code`, and `port` to the one that works. An older server has no port for administration.
fn ping(client: &str, seconds: u32) -> String {
    // The client must not give up first, because its exit code would look like an error reply.
    let ping =
        format!("timeout {seconds} {client} -t {} -p $port ping >/dev/null 2>&1", 2 * seconds);
    let ports = format!("{} {}", ADMIN_PORT.1, CLIENT_PORT.1);
    format!("for port in {ports}; do {ping}; code=$?; [ $code = 1 ] || break; done")
}

fn has_started(client: &str, is_witness: bool) -> String {
    let pattern = "*cluster_state:ok*cluster_my_shard_ready:1*";
    let is_shard_ready = format!("case `{client} cluster info` in {pattern}) ;; *) exit 1; esac");
    if is_witness {
        return is_shard_ready;
    }
    // A server without a role is about to copy a shard, and would answer LOADING meanwhile.
    let questions = r"info replication\ncluster nodes\n";
    let role = "role:slave|connected_slaves:[1-9]|myself.* connected [0-9]";
    format!("printf '{questions}' | {client} | grep -qE '{role}' && {is_shard_ready}")
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::process::Command;

    use super::*;

    /// The port and the code, if the client runs this script with the port as `$4`.
    fn ping_with(script: &str) -> String {
        let ping = ping(&format!("sh -c '{script}' client"), 1);
        let output = Command::new("sh").args(["-c", &format!("{ping}; echo $port $code")]).output();
        String::from_utf8(output.unwrap().stdout).unwrap().trim().to_owned()
    }

    #[test]
    fn only_silence_counts_as_a_hang_and_an_older_server_is_asked_on_the_port_for_clients() {
        assert_eq!(ping_with("exit 0"), "6380 0");
        assert_eq!(ping_with("[ $4 = 6379 ]"), "6379 0");
        assert_eq!(ping_with("exit 1"), "6379 1");
        assert_eq!(ping_with("[ $4 = 6379 ] && exec sleep 30"), format!("6379 {SILENT}"));
    }
}
