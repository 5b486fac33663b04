//! [`Definition`]: the quotas and users of a tenant, and the parameters that it has set.

use std::collections::BTreeMap;

use ferrokit_protocol::{Command, parse_integer, shown};
use ferrokit_redis::{EvictionPolicy, Refusal, Result};

use crate::configuration::settings::units::memory_bytes;

pub(crate) const POLICY_PARAMETER: &str = "maxmemory-policy";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Quota {
    Bytes,
    OpsPerSecond,
    Clients,
    ScriptMillis,
}

impl Quota {
    pub const ALL: [Self; 4] = [Self::Bytes, Self::OpsPerSecond, Self::Clients, Self::ScriptMillis];

    /// The name of its option, and of its stored field.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Bytes => "maxbytes",
            Self::OpsPerSecond => "maxops",
            Self::Clients => "maxclients",
            Self::ScriptMillis => "maxscripttime",
        }
    }

    fn parse(self, text: &[u8]) -> Result<u64> {
        let (limit, form) = match self {
            Self::Bytes => {
                let bytes = memory_bytes(text).filter(|it| i64::try_from(*it).is_ok());
                (bytes.filter(|_| !text.is_empty()), "a size such as 10gb")
            }
            _ => {
                let number = parse_integer(text).and_then(|it| u32::try_from(it).ok());
                (number.map(u64::from), "a number from 0 to 4294967295")
            }
        };
        let option = self.name().to_ascii_uppercase();
        limit.ok_or_else(|| Refusal::Text(format!("ERR {option} takes {form}").into()))
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Definition {
    /// In the order of [`Quota::ALL`].
    pub limits: [u64; Quota::ALL.len()],
    /// The values that replace those of the server, by the names of their parameters.
    pub parameters: BTreeMap<String, String>,
    /// The rules of each user that is stored with the tenant, by its name.
    pub users: BTreeMap<Vec<u8>, Vec<Vec<u8>>>,
}

impl Definition {
    /// 0 is no limit.
    #[inline]
    pub fn limit(&self, quota: Quota) -> u64 {
        self.limits[quota as usize]
    }

    /// The server's own policy must not make a tenant lose keys.
    pub fn eviction_policy(&self) -> &str {
        self.parameters.get(POLICY_PARAMETER).map_or("noeviction", String::as_str)
    }

    /// Whether the same TENANT CREATE gives both.
    pub fn has_options_of(&self, other: &Self) -> bool {
        self.limits == other.limits && self.eviction_policy() == other.eviction_policy()
    }

    /// Applies the options of TENANT CREATE or ALTER, which begin at the argument `first`.
    pub fn apply_options(&mut self, args: Command<'_>, first: usize) -> Result<()> {
        for index in (first..args.len()).step_by(2) {
            let value = args.get(index + 1).ok_or(Refusal::SYNTAX)?;
            if let Some(quota) = Quota::ALL.into_iter().find(|it| args.is(index, it.name())) {
                self.limits[quota as usize] = quota.parse(value)?;
            } else if args.is(index, "eviction") {
                self.parameters.insert(POLICY_PARAMETER.into(), policy_named(value)?.into());
            } else {
                let text = format!("ERR unknown option '{}'", shown(args.at(index)));
                return Err(Refusal::Text(text.into()));
            }
        }
        Ok(())
    }
}

fn policy_named(text: &[u8]) -> Result<&'static str> {
    let names = Vec::from_iter(EvictionPolicy::NAMES.iter().map(|(name, _)| *name));
    let known = names.iter().copied().find(|name| text.eq_ignore_ascii_case(name.as_bytes()));
    known.ok_or_else(|| Refusal::Text(format!("ERR EVICTION takes {}", names.join(", ")).into()))
}
