//! What the operator's steps do to the [`World`].

use k8s_openapi::jiff::Timestamp;

use super::map::{Map, Outcome, require, without};
use super::{Node, World};
use crate::server::observation::{Observation, Server};
use crate::server::plan::{Gain, Step, next_step};
use crate::workloads::instance::Volume;

pub const DONE: &str = "Done";
const ROUNDS_MAX: usize = 500;
/// Nothing in the model takes so many rounds.
const QUIET_ROUNDS: usize = 10;

impl World {
    pub fn observe(&self) -> Observation {
        let servers = self.nodes.iter().map(|it| it.observe(self.revision));
        Observation::new(Timestamp::UNIX_EPOCH, servers.collect())
    }

    /// Runs until the operator always says the same, and returns that.
    pub fn settle(&mut self) -> String {
        let mut said = Vec::new();
        for _ in 0..ROUNDS_MAX {
            said.push(self.round());
            if let Some([others @ .., last]) = said.last_chunk::<QUIET_ROUNDS>()
                && others.iter().all(|it| it == last)
            {
                return last.clone();
            }
        }
        panic!("the plan goes round in circles");
    }

    pub fn round(&mut self) -> String {
        self.pass_time(|| true);
        self.reconcile(false)
    }

    /// An operator that `dies` does only the first part of its step, and stores no status.
    pub fn reconcile(&mut self, dies: bool) -> String {
        // Live parameters go to the servers outside the plan.
        for node in self.nodes.iter_mut().filter(|it| it.is_up()) {
            node.revision.parameters = self.revision.parameters;
        }
        let observation = self.observe();
        let goal = self.goal.clone();
        for volume in self.nodes.iter_mut().flat_map(|it| &mut it.volume) {
            volume.is_initialized |= goal.is_initialized;
        }
        let Some(step) = next_step(&goal, &observation) else { return DONE.into() };
        let description = describe(&step);
        self.log.push(description.clone());
        self.check_step(&step);
        if let Err(why) = self.take(step, observation.contact(), dies) {
            self.log.push(format!("refused: {why}"));
        }
        if dies {
            self.goal = goal;
        }
        description
    }

    fn take(&mut self, step: Step<'_>, contact: Option<&Server>, dies: bool) -> Outcome {
        let parts = if dies { 1 } else { usize::MAX };
        let contact = contact.ok_or("no member answers");
        match step {
            Step::Wait(_) | Step::AwaitMoves => {}
            Step::Create(groups) => groups.into_iter().take(parts).for_each(|it| self.create(it)),
            Step::Start(servers) => servers.iter().take(parts).for_each(|it| self.start(it)),
            Step::Join { server, host } => self.join(server, host)?,
            Step::Follow { server, primary } => {
                require(self.node(&server.host).keys.is_empty(), "it keeps keys")?;
                self.order(server, |map, id| map.replicate(id, &primary.id))?;
            }
            Step::Restore(server) => {
                self.found_at(&server.host);
                self.is_restoring = true;
            }
            Step::Assign(gains) => gains.iter().take(parts).try_for_each(|it| self.assign(it))?,
            Step::Initialize => self.goal.is_initialized = true,
            Step::BeginSpreading => self.goal.target_shards = Some(self.goal.shards),
            Step::Move(gains) => {
                for gain in gains.iter().take(parts) {
                    self.order(contact?, |map, _| map.begin_move(&gain.member.id, &gain.slots))?;
                }
            }
            Step::CancelMoves => self.order(contact?, |map, _| map.cancel_moves())?,
            Step::EndSpreading => self.goal.spread_shards = self.goal.target_shards.take(),
            Step::FailOver(server) => self.order(server, Map::fail_over)?,
            Step::Restart(server) if dies => self.start(server),
            Step::Restart(server) => {
                self.start(server);
                self.node(&server.host).delete_pod();
            }
            Step::Retire { server, .. } => {
                self.node(&server.host).volume.as_mut().unwrap().is_leaving = true
            }
            Step::Forget(member) => self.order(contact?, |map, _| map.forget(&member.id))?,
            Step::Stop(server) => self.node(&server.host).template = None,
            Step::DeleteVolume(server) => self.node(&server.host).delete_volume(),
        }
        Ok(())
    }

    /// Only the server that passes an order on has the new map at once.
    fn order(
        &mut self,
        server: &Server,
        change: impl FnOnce(&mut Map, &str) -> Outcome,
    ) -> Outcome {
        let id = self.node(&server.host).id.clone();
        require(self.has_majority(), "no majority")?;
        change(&mut self.map, &id)?;
        self.send_map(&id);
        Ok(())
    }

    fn create(&mut self, group: String) {
        self.created_count += 1;
        // Real names are random, so their order says nothing of their age.
        let name = format!("{group}-{:03}", self.created_count * 617 % 1000);
        let volume = Some(Volume::default());
        self.nodes.push(Node { id: name.clone(), name, group, volume, ..self.newcomer.clone() });
        self.nodes.sort_by_key(|it| it.name.clone());
    }

    fn start(&mut self, server: &Server) {
        self.node(&server.host).template = Some(self.revision);
    }

    /// The map of a server that is alone becomes that of the cluster.
    fn found_at(&mut self, host: &str) {
        if self.node(host).view.is_none() {
            // A server whose restore has begun is still alone, until it has slots.
            for node in &mut self.nodes {
                node.view.take_if(|map| map.members.len() == 1 && map.assigned_count() == 0);
            }
            self.check_founding();
            let founder = self.node(host).as_newcomer();
            self.map = Map { members: vec![founder.clone()], ..Map::default() };
            self.send_map(&founder.id);
        }
    }

    fn join(&mut self, server: &Server, host: &str) -> Outcome {
        let contact = self.node(host).as_newcomer();
        self.found_at(host);
        require(self.map.members.iter().all(|it| it.host != server.host), "its address is taken")?;
        require(self.has_majority(), "no majority")?;
        let newcomer = self.node(&server.host).as_newcomer();
        self.map.members.push(newcomer.clone());
        self.send_map(&contact.id);
        self.send_map(&newcomer.id);
        Ok(())
    }

    fn assign(&mut self, gain: &Gain<'_>) -> Outcome {
        self.found_at(&gain.server.host);
        let is_free = self.map.members.iter().all(|it| without(&it.slots, &gain.slots) == it.slots);
        require(is_free, "a slot is busy")?;
        self.order(gain.server, |map, id| map.require_primary(id))?;
        self.give(&gain.member.id, &gain.slots);
        Ok(())
    }
}

fn describe(step: &Step<'_>) -> String {
    match step {
        Step::Wait(progress) => format!("{}: {}", progress.reason, progress.message),
        Step::Start(_) => "Start".into(),
        Step::Restore(_) => "Restore".into(),
        Step::Assign(_) => "Assign".into(),
        Step::Move(_) => "Move".into(),
        Step::Join { server, .. } => format!("Join {}", server.host),
        Step::Follow { server, primary } => format!("Follow {} {}", server.host, primary.host),
        Step::FailOver(server) => format!("FailOver {}", server.host),
        Step::Restart(server) => format!("Restart {}", server.host),
        Step::Retire { server, .. } => format!("Retire {}", server.host),
        Step::Forget(member) => format!("Forget {}", member.host),
        Step::Stop(server) => format!("Stop {}", server.host),
        Step::DeleteVolume(server) => format!("DeleteVolume {}", server.host),
        other => format!("{other:?}"),
    }
}
