//! [`Layout`]: the servers of a cluster, as CLUSTER NODES shows them.

use ferrokit_engine::Result;
use ferrokit_slots::{SlotSet, join_address};

use super::connection::{Access, host_of};
use super::refused;

#[derive(Default)]
pub(super) struct Layout {
    /// Where all servers are that have not failed.
    places: Vec<String>,
    /// Without those that have failed and have no slots.
    pub(super) primaries: Vec<Primary>,
}

pub(super) struct Primary {
    pub(super) place: String,
    pub(super) slots: SlotSet,
}

impl Layout {
    pub(super) async fn read(access: &Access, asked: &str) -> Result<Self> {
        let mut connection = access.connect(asked).await?;
        if connection.info("cluster", "cluster_protocol").await?.is_none() {
            return Err(refused(format!("{asked} is no ferrokit server in cluster mode")));
        }
        let mut layout = Self::default();
        for line in connection.ask_line("CLUSTER NODES").await?.lines() {
            let malformed = || refused(format!("{asked}: its CLUSTER NODES is malformed"));
            layout.add(access, asked, line).ok_or_else(malformed)?;
        }
        Ok(layout)
    }

    /// Asks the first server that answers. Servers take turns, because one may be cut off.
    pub(super) async fn refresh(&mut self, access: &Access, turn: usize) {
        let places = self.places.clone();
        for place in places.iter().cycle().skip(turn).take(places.len()) {
            if let Ok(newer) = Self::read(access, place).await {
                *self = newer;
                return;
            }
        }
    }

    pub(super) fn assigned(&self) -> SlotSet {
        self.primaries.iter().fold(SlotSet::default(), |all, it| &all | &it.slots)
    }

    /// `id ip:port@port[,hostname] flags primary ping pong epoch link slots...`
    fn add(&mut self, access: &Access, asked: &str, line: &str) -> Option<()> {
        let mut fields = line.splitn(9, ' ');
        let (address, rest) = fields.nth(1)?.split_once('@')?;
        let flags: Vec<&str> = fields.next()?.split(',').collect();
        let slots = SlotSet::parse(fields.nth(5).unwrap_or_default())?;
        let (ip, port) = address.rsplit_once(':')?;
        // Certificates name the hostname, if there is one.
        let hostname = rest.split(',').nth(1).filter(|_| access.uses_tls());
        let host = hostname.unwrap_or(if ip.is_empty() { host_of(asked) } else { ip });
        let place = join_address(host, port.parse().ok()?);
        let is_up = !flags.contains(&"fail");
        if is_up {
            self.places.push(place.clone());
        }
        if flags.contains(&"master") && (is_up || !slots.is_empty()) {
            self.primaries.push(Primary { place, slots });
        }
        Some(())
    }
}
