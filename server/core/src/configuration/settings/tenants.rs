//! What the parameters are to a tenant. It has a copy of them all, which follows the server's.

use std::collections::BTreeMap;

use super::change::{Change, Subsystem};
use super::value::Problem;
use super::{Audience, Row, Settings, rows};

/// No quota covers the memory of a tenant's values and logs, so they have fixed bounds.
const VALUE_BYTES_MAX: usize = 1024;
const LOG_ENTRIES_MAX: i64 = 1024;

impl Row {
    pub(crate) fn is_visible_to_tenants(&self) -> bool {
        self.audience >= Audience::SeenByTenants
    }

    /// Whether a tenant may give the parameter this value.
    pub(crate) fn check_for_tenant(&self, value: &[u8]) -> Result<(), Problem> {
        let number = ferrokit_protocol::parse_integer(value);
        if self.audience != Audience::SetByTenants {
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
        for row in rows().filter(|row| row.change != Change::Applied(Subsystem::Rules)) {
            let value = own.get(row.name).map_or_else(|| server.show(row), |it| it.clone().into());
            if value != self.show(row)
                && let Err(problem) = self.assign_text(row, &value)
            {
                tracing::error!(parameter = row.name, %problem, "a tenant does not get the value");
            }
        }
    }
}
