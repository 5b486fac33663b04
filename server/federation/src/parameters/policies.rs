//! [`Policy`]: what `key-policies` demands of the keys with one prefix.

use ferrokit_primitives::units::Units;

use super::prefixes::{Assigned, ByPrefix, DEFAULT_TENANT};
use ferrokit_server_core::configuration::settings::units::memory_bytes;
use ferrokit_server_core::configuration::settings::value::Problem;

const DAY_MS: u64 = 86_400_000;
const MILLISECONDS: Units =
    Units(&[("d", DAY_MS), ("h", 3_600_000), ("m", 60_000), ("s", 1000), ("ms", 1)]);
const LIFETIME_MS_MAX: u64 = 36_500 * DAY_MS;

#[derive(Clone, Copy, Default)]
pub struct Policy {
    pub lifetime_ms_max: Option<u64>,
    pub value_bytes_max: Option<u64>,
    pub redacts: bool,
}

impl Policy {
    pub fn has_limits(self) -> bool {
        self.lifetime_ms_max.is_some() || self.value_bytes_max.is_some()
    }

    /// The policy that demands what both do.
    pub fn and(self, other: Self) -> Self {
        Self {
            lifetime_ms_max: self.lifetime_ms_max.into_iter().chain(other.lifetime_ms_max).min(),
            value_bytes_max: self.value_bytes_max.into_iter().chain(other.value_bytes_max).min(),
            redacts: self.redacts || other.redacts,
        }
    }
}

impl Assigned for Policy {
    const HINT: &'static str = "TENANT/PREFIX*=RULES";

    fn parse(text: &str) -> Result<Self, Problem> {
        let mut policy = Self::default();
        for rule in text.split(',') {
            let is_repeated = match rule.split_once(':') {
                Some(("max-ttl", time)) => {
                    let ms =
                        MILLISECONDS.parse(time).filter(|it| (1..=LIFETIME_MS_MAX).contains(it));
                    let ms = ms.ok_or("max-ttl takes 1ms to 36500d, in ms, s, m, h or d")?;
                    policy.lifetime_ms_max.replace(ms).is_some()
                }
                Some(("max-size", size)) => {
                    let bytes = memory_bytes(size.as_bytes()).filter(|bytes| *bytes > 0);
                    let bytes = bytes.ok_or("max-size takes a size above 0, such as 64kb")?;
                    policy.value_bytes_max.replace(bytes).is_some()
                }
                None if rule == "redact" => std::mem::replace(&mut policy.redacts, true),
                _ => return Err("the rules are max-ttl:TIME, max-size:BYTES and redact".into()),
            };
            if is_repeated {
                return Err("a rule is given twice".into());
            }
        }
        Ok(policy)
    }
}

impl ByPrefix<Policy> {
    /// Whether the default tenant has values that no log may show. Any pipeline may carry them.
    pub fn redacts_pipelines(&self) -> bool {
        let policies = self.by_tenant.get(DEFAULT_TENANT);
        policies.is_some_and(|all| all.iter().any(|(_, policy)| policy.redacts))
    }
}
