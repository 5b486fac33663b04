//! What the parameters are to a tenant. It has a copy of them all, which follows the server's.

use std::collections::BTreeMap;

use super::change::{Change, Subsystem};
use super::value::Problem;
use super::{ROWS, Row, Settings, words};

/// Beside the limits of encodings, a tenant may set the parameters whose names begin so.
const SETTABLE: &[&str] = &[
    "bf-",
    "busy-reply-threshold",
    "cf-",
    "commandlog-",
    "graph-resultset-size",
    "graph-timeout-default",
    "latency-",
    "lfu-",
    "maxmemory-policy",
    "maxmemory-samples",
    "notify-keyspace-events",
    "search-default-",
    "search-on-timeout",
    "search-profile-layout",
    "slowlog-",
    "ts-",
];

/// It may also see these.
const VISIBLE: &[&str] = &[
    "appendfsync",
    "appendonly",
    "client-output-buffer-limit",
    "client-query-buffer-limit",
    "cluster-enabled",
    "cluster-require-full-coverage",
    "databases",
    "graph-cache-size",
    "graph-query-mem-capacity",
    "graph-timeout-max",
    "maxclients",
    "maxmemory",
    "proto-max-bulk-len",
    "save",
    "tcp-keepalive",
    "tenant-lua-max-memory",
    "timeout",
    "tracking-table-max-keys",
];

/// No quota covers the memory of a tenant's values and logs, so they have fixed bounds.
const VALUE_BYTES_MAX: usize = 1024;
const LOG_ENTRIES_MAX: i64 = 1024;

impl Row {
    fn is_settable_by_tenants(&self) -> bool {
        self.change == Change::Applied(Subsystem::EncodingLimits)
            || SETTABLE.iter().any(|start| self.name.starts_with(start))
    }

    pub(crate) fn is_visible_to_tenants(&self) -> bool {
        self.is_settable_by_tenants() || VISIBLE.contains(&self.name)
    }

    /// Whether a tenant may give the parameter this value.
    pub(crate) fn check_for_tenant(&self, value: &[u8]) -> Result<(), Problem> {
        let number = ferrokit_protocol::parse_integer(value);
        if !self.is_settable_by_tenants() {
            Err("it belongs to the server, not to a tenant".into())
        } else if value.len() > VALUE_BYTES_MAX {
            Err(format!("a tenant's value has at most {VALUE_BYTES_MAX} bytes").into())
        } else if self.name.ends_with("-max-len") && number > Some(LOG_ENTRIES_MAX) {
            Err(format!("a tenant's log has at most {LOG_ENTRIES_MAX} entries").into())
        } else {
            Ok(())
        }
    }
}

impl Settings {
    /// Takes the values of `own`, and for all other parameters those of `server`. It applies none.
    pub(crate) fn inherit(&self, server: &Self, own: &BTreeMap<String, String>) {
        // These name other tenants, and are read only from the settings of the server.
        for row in ROWS.iter().filter(|row| row.change != Change::Applied(Subsystem::Prefixes)) {
            let value = own.get(row.name).map_or_else(|| server.show(row), |it| it.clone().into());
            if value != self.show(row)
                && let Err(problem) = self.assign(row, &words::of_value((row.value)(self), &value))
            {
                tracing::error!(parameter = row.name, %problem, "a tenant does not get the value");
            }
        }
    }
}
