//! [`Node`]: a primary or a replica, from `INFO replication` or from `CLUSTER NODES`.

use super::{Info, lines, property};

#[derive(Default, Clone)]
pub(crate) struct Node {
    pub(crate) address: String,
    /// Whether it is the server that `top` is connected to.
    pub(crate) is_watched: bool,
    pub(crate) is_replica: bool,
    pub(crate) state: String,
    pub(crate) is_healthy: bool,
    pub(crate) lag_bytes: Option<u64>,
    /// The time since the watched server has last heard from it.
    pub(crate) silence_secs: Option<u64>,
    /// The ranges that it owns, in ascending order.
    pub(crate) slots: Vec<(u16, u16)>,
    pub(crate) moving_slots: usize,
}

impl Node {
    /// The watched server, with its primary before it and its replicas behind it.
    pub(crate) fn replication(info: &Info, address: &str) -> Vec<Self> {
        let primary = Self::primary(info);
        let watched = Self {
            address: address.to_owned(),
            is_watched: true,
            is_replica: primary.is_some(),
            state: "online".to_owned(),
            is_healthy: true,
            ..Self::default()
        };
        primary.into_iter().chain([watched]).chain(Self::replicas(info)).collect()
    }

    fn primary(info: &Info) -> Option<Self> {
        let is_healthy = info.is("master_link_status", "up");
        let is_syncing = info.is("master_sync_in_progress", "1");
        let trouble = if is_syncing { "full sync" } else { "link down" };
        Some(Self {
            address: format!("{}:{}", info.text("master_host")?, info.text("master_port")?),
            state: if is_healthy { "online" } else { trouble }.to_owned(),
            is_healthy,
            silence_secs: info.count("master_last_io_seconds_ago"),
            ..Self::default()
        })
    }

    pub(crate) fn replicas(info: &Info) -> impl Iterator<Item = Self> {
        info.numbered("slave").map(|(_, list)| {
            let text = |name| property(list, ',', name);
            let count = |name| text(name).parse::<u64>().ok();
            let by_offsets =
                || Some(info.count("master_repl_offset")?.saturating_sub(count("offset")?));
            Self {
                address: format!("{}:{}", text("ip"), text("port")),
                is_replica: true,
                state: text("state").replace('_', " "),
                is_healthy: text("state") == "online",
                lag_bytes: count("lag_bytes").or_else(by_offsets),
                silence_secs: count("lag"),
                ..Self::default()
            }
        })
    }

    /// The shards in the order of their slots, each with its primary first.
    pub(crate) fn list(cluster_nodes: &[u8]) -> Vec<Self> {
        let mut nodes: Vec<_> = lines(cluster_nodes).filter_map(|it| Self::member(&it)).collect();
        nodes.sort_by(|(a, x), (b, y)| {
            (a, x.is_replica, &x.address).cmp(&(b, y.is_replica, &y.address))
        });
        let mut shards: Vec<_> = nodes.chunk_by(|(a, _), (b, _)| a == b).collect();
        shards.sort_by_key(|shard| {
            let first_slot = shard.first().and_then(|(_, primary)| primary.slots.first());
            (first_slot.is_none(), first_slot.copied())
        });
        shards.into_iter().flatten().map(|(_, node)| node.clone()).collect()
    }

    /// Also returns the id of its shard's primary.
    fn member(line: &str) -> Option<(String, Self)> {
        let words: Vec<_> = line.split(' ').collect();
        let [id, address, flags, primary, _, _, _, link, slots @ ..] = words.as_slice() else {
            return None;
        };
        let has_flag = |flag: &str| flags.split(',').any(|it| it == flag);
        let troubles = [("fail", "failed"), ("fail?", "suspected"), ("handshake", "joining")];
        let trouble = troubles.into_iter().find(|(flag, _)| has_flag(flag)).map(|(_, it)| it);
        let trouble = trouble.or((*link != "connected").then_some("link down"));
        let (moving, owned): (Vec<&str>, Vec<&str>) =
            slots.iter().partition(|it| it.starts_with('['));
        let mut slots: Vec<_> = owned.into_iter().filter_map(slot_range).collect();
        slots.sort_unstable();
        let node = Self {
            address: address.split('@').next()?.to_owned(),
            is_watched: has_flag("myself"),
            is_replica: *primary != "-",
            state: trouble.unwrap_or("online").to_owned(),
            is_healthy: trouble.is_none(),
            slots,
            moving_slots: moving.len(),
            ..Self::default()
        };
        Some(((*if node.is_replica { primary } else { id }).to_owned(), node))
    }

    pub(crate) fn slot_count(&self) -> usize {
        self.slots.iter().map(|(first, last)| (*first..=*last).len()).sum()
    }
}

fn slot_range(text: &str) -> Option<(u16, u16)> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    Some((first.parse().ok()?, last.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_are_in_the_order_of_their_slots() {
        let nodes = Node::list(
            b"a h:1@9,name master - 0 0 1 connected 100-199 300 [7->-c]\n\
              b h:2@9 slave,fail? c 0 0 1 disconnected\n\
              d h:4@9 master - 0 0 1 disconnected\n\
              nonsense\n\
              c h:3@9 myself,master - 0 0 1 connected 0-99 9-1\n",
        );
        let shown: Vec<_> =
            nodes.iter().map(|it| (&*it.address, &*it.state, it.slot_count())).collect();
        let expected = [
            ("h:3", "online", 100),
            ("h:2", "suspected", 0),
            ("h:1", "online", 101),
            ("h:4", "link down", 0),
        ];
        assert_eq!(shown, expected);
        assert!(nodes[0].is_watched && nodes[1].is_replica && nodes[2].moving_slots == 1);
    }

    #[test]
    fn the_lag_of_a_replica_of_redis_follows_from_the_offsets() {
        let info = Info::parse(b"master_repl_offset:90\nslave0:ip=h,port=2,offset=60,lag=1");
        let nodes = Node::replication(&info, "h:1");
        assert_eq!((nodes[1].lag_bytes, nodes[1].silence_secs), (Some(30), Some(1)));
    }
}
