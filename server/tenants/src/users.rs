//! [`StoredUsers`]: keeps the users of tenants in their definitions, so that each copy has them.
//!
//! A change of the definitions reaches the server's users, and on a primary also the reverse. A user
//! that a file declares is not stored anew: it must be gone once its line is.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use ferrokit_engine::PartitionId;
use ferrokit_protocol::shown;
use ferrokit_redis::Result;
use ferrokit_server_core::access::users::{Change, DEFAULT_USER};
use ferrokit_server_core::clients::client::Ending;
use ferrokit_server_core::commands::Services;
use ferrokit_server_core::commands::permission::ousted_by;
use ferrokit_server_core::system::lock;
use ferrokit_server_core::tenants::definition::Definition;

/// The rules of some users, by their names.
type Rules = BTreeMap<Vec<u8>, Vec<Vec<u8>>>;

#[derive(Default)]
pub(crate) struct StoredUsers {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The stored users of each tenant at the last look.
    known: BTreeMap<Arc<str>, Rules>,
    /// A tenant that is dropped and created again has another one.
    partitions: BTreeMap<Arc<str>, PartitionId>,
    /// Those that this server cannot take. They stay stored for others.
    refused: BTreeSet<Vec<u8>>,
}

impl StoredUsers {
    /// At a start, a declared user wins over the stored one.
    pub(crate) fn load(&self, server: &Services) {
        let mut state = lock(&self.state);
        (state.known, state.partitions) = stored_in(server);
        for (name, rules) in state.known.clone().into_values().flatten() {
            let declared = server.access.users.get(&name);
            if declared.is_none_or(|it| it.permissions().tenant().is_none()) {
                state.adopt(server, &name, &rules);
            }
        }
    }

    /// Gives the server the changes that have come from its primary, or with a move or a restore.
    pub(crate) fn follow(&self, server: &Services) {
        let mut state = lock(&self.state);
        let (present, partitions) = stored_in(server);
        let earlier = std::mem::replace(&mut state.known, present.clone());
        let earlier_partitions = std::mem::replace(&mut state.partitions, partitions.clone());
        let is_same = |tenant: &Arc<str>| earlier_partitions.get(tenant) == partitions.get(tenant);
        for (tenant, users) in &earlier {
            let left = present.get(tenant).filter(|_| is_same(tenant));
            // The users of a dropped tenant stay with the primary, for a new one of that name.
            if left.is_none() && !server.store().is_replica() {
                continue;
            }
            for name in users.keys().filter(|name| left.is_none_or(|it| !it.contains_key(*name))) {
                state.remove(server, tenant, name);
            }
        }
        for (tenant, users) in &present {
            let former = earlier.get(tenant).filter(|_| is_same(tenant));
            for (name, rules) in users {
                if former.and_then(|it| it.get(name)) != Some(rules) {
                    state.adopt(server, name, rules);
                }
            }
        }
    }

    pub(crate) fn are_saved(&self, server: &Services) -> bool {
        lock(&self.state).unstored(server).is_empty()
    }

    /// Stores the users of a primary, after [`follow`](Self::follow).
    pub(crate) async fn save(&self, server: &Services) -> Result<()> {
        let changed = lock(&self.state).unstored(server);
        for (tenant, users) in changed {
            let replace = |definition: &mut Definition| {
                definition.users.clone_from(&users);
                Ok(())
            };
            let ticket = server.tenants.alter(server.store(), tenant.as_bytes(), replace).await?;
            lock(&self.state).known.insert(tenant, users);
            server.store().committed(ticket).await?;
        }
        Ok(())
    }
}

impl State {
    fn adopt(&mut self, server: &Services, name: &[u8], rules: &[Vec<u8>]) {
        let users = &server.access.users;
        let is_operator = users.get(name).is_some_and(|it| it.permissions().tenant().is_none());
        let adopted = match is_operator || name == DEFAULT_USER {
            true => Err("a user of the default tenant has its name".to_owned()),
            false => users.replace(name, rules).map_err(|faulty| faulty.without_secrets()),
        };
        match adopted {
            Ok(change) => {
                self.refused.remove(name);
                enforce(server, &change);
            }
            Err(why) => {
                tracing::warn!(user = %shown(name), why, "a tenant's user is left out");
                self.refused.insert(name.to_vec());
                // Its former rules may allow what the new ones forbid.
                let former =
                    users.get(name).filter(|_| !is_operator).and_then(|_| users.remove(name));
                former.iter().for_each(|change| enforce(server, change));
            }
        }
    }

    fn remove(&mut self, server: &Services, tenant: &Arc<str>, name: &[u8]) {
        self.refused.remove(name);
        let users = &server.access.users;
        if users.get(name).is_some_and(|it| it.permissions().tenant() == Some(tenant)) {
            users.remove(name).iter().for_each(|change| enforce(server, change));
        }
    }

    /// The tenants whose stored users differ from the server's, each with the right ones.
    fn unstored(&self, server: &Services) -> BTreeMap<Arc<str>, Rules> {
        let mut wanted = self.known.clone();
        for users in wanted.values_mut() {
            users.retain(|name, _| self.refused.contains(name));
        }
        for user in server.access.users.all().iter().filter(|it| &*it.name != DEFAULT_USER) {
            let permissions = user.permissions();
            let Some(tenant) = permissions.tenant() else { continue };
            let is_stored = self.known.get(tenant).is_some_and(|it| it.contains_key(&*user.name));
            if let Some(users) = wanted.get_mut(tenant).filter(|_| is_stored || !user.is_declared())
            {
                users.insert(user.name.to_vec(), permissions.words());
            }
        }
        wanted.retain(|tenant, users| self.known.get(tenant) != Some(users));
        wanted
    }
}

fn stored_in(server: &Services) -> (BTreeMap<Arc<str>, Rules>, BTreeMap<Arc<str>, PartitionId>) {
    let tenants = server.tenants.all();
    let users = tenants.iter().map(|it| (Arc::clone(&it.name), it.definition().users.clone()));
    let partitions = tenants.iter().map(|it| (Arc::clone(&it.name), it.partition));
    (users.collect(), partitions.collect())
}

fn enforce(server: &Services, change: &Change) {
    ousted_by(server, change).iter().for_each(|client| client.end(Ending::Cut));
}
