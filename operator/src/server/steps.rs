//! Takes a planned [`Step`].

use std::collections::BTreeMap;

use anyhow::{Context, Result};

use super::connection::{Connection, Refusal};
use super::observation::{self, Server};
use super::plan::{Gain, Step};
use super::pods::{self, CLIENT_PORT, PEER_PORT};
use super::report::Member;
use super::{Cluster, archives, slots};
use crate::control::Progress;
use crate::workloads::instance::Instance;
use crate::workloads::template::Template;

impl Cluster<'_> {
    pub(super) async fn take(&mut self, step: Step<'_>) -> Result<Progress> {
        let owner = self.owner;
        let acted = |reason, message: String| Ok(Progress::acted(reason, message));
        match step {
            Step::Wait(progress) => Ok(progress),
            Step::Create(groups) => self.create(&groups).await,
            Step::Start(servers) => self.start(&servers).await,
            Step::Join { server, host } => self.join(server, host).await,
            Step::Follow { server, primary } => {
                self.order(server, &["REPLICATE", &primary.id]).await?;
                acted("Joining", format!("{server} follows {}", primary.pod_name()))
            }
            Step::Restore(server) => self.restore(&server.host).await,
            Step::Assign(gains) => self.assign(&gains).await,
            Step::Initialize => self.initialize().await,
            Step::BeginSpreading => {
                self.status.target_shards = Some(self.spec.shards);
                acted("Scaling", format!("spreading the slots over {} shards", self.spec.shards))
            }
            Step::Move(gains) => self.begin_moves(&gains).await,
            Step::AwaitMoves => self.await_moves().await,
            Step::CancelMoves => {
                self.order(self.contact()?, &["CANCELSLOTMIGRATIONS"]).await?;
                acted("Scaling", "cancelled the moves for another number of shards".to_owned())
            }
            Step::EndSpreading => {
                self.status.shards = self.status.target_shards.take();
                acted("Scaling", format!("the slots are spread over {} shards", self.spec.shards))
            }
            Step::FailOver(server) => {
                self.order(server, &["FAILOVER"]).await?;
                Ok(Progress::waiting("FailingOver", format!("asked that {server} take over")))
            }
            Step::Restart(server) => self.restart(server).await,
            Step::Retire { server, why } => {
                server.instance.mark_leaving(owner).await?;
                acted("Removing", format!("{server} leaves, because {why}"))
            }
            Step::Forget(member) => self.forget(member).await,
            Step::Stop(server) => {
                server.instance.stop(owner).await?;
                acted("Removing", format!("stopping {server}"))
            }
            Step::DeleteVolume(server) => {
                server.instance.delete_volume(owner).await?;
                acted("Removing", format!("deleted the volume {}", server.instance.name))
            }
        }
    }

    pub(super) async fn connect(&self, server: &Server) -> Result<Connection> {
        let connection = observation::connect(self.access, &server.instance, &server.host).await;
        connection.with_context(|| server.to_string())
    }

    fn template(&self, server: &Server) -> Template {
        pods::template(self.owner, self.spec, self.status, &server.instance)
    }

    fn contact(&self) -> Result<&Server> {
        self.observation.contact().context("no member of the cluster answers")
    }

    /// Sends a subcommand of CLUSTER. The Raft group may refuse it.
    async fn order(&self, server: &Server, words: &[impl AsRef<str> + Sync]) -> Result<()> {
        let mut command = vec!["CLUSTER"];
        command.extend(words.iter().map(AsRef::as_ref));
        let reply = self.connect(server).await?.run(&command).await;
        reply.with_context(|| format!("{} on {server}", command[..2].join(" ")))
    }

    async fn create(&self, groups: &[String]) -> Result<Progress> {
        let mut names = Vec::new();
        for group in groups {
            names.push(
                Instance::create(self.owner, group, &pods::storage_of(self.spec, group)).await?,
            );
        }
        Ok(Progress::acted("Creating", format!("created the volumes {}", names.join(", "))))
    }

    async fn start(&self, servers: &[&Server]) -> Result<Progress> {
        for server in servers {
            server.instance.start(self.owner, &self.template(server)).await?;
        }
        let names = Vec::from_iter(servers.iter().map(|it| it.instance.name.as_str()));
        Ok(Progress::acted("Creating", format!("applied the StatefulSets {}", names.join(", "))))
    }

    async fn restart(&self, server: &Server) -> Result<Progress> {
        if let Some(obstacle) = archives::obstacle_to_restart(self.observation, server) {
            return Ok(obstacle);
        }
        server.instance.restart(self.owner, &self.template(server)).await?;
        Ok(Progress::acted("Updating", format!("restarting {server}")))
    }

    async fn join(&self, server: &Server, host: &str) -> Result<Progress> {
        let words = ["MEET", host, &CLIENT_PORT.1.to_string(), &PEER_PORT.1.to_string()];
        let Err(error) = self.order(server, &words).await else {
            return Ok(Progress::acted("Joining", format!("{server} has joined the cluster")));
        };
        // The names of new pods take a while to reach DNS.
        let Refusal(why) = error.downcast()?;
        Ok(Progress::waiting("Joining", format!("{server} has not joined yet: {why}")))
    }

    async fn forget(&self, member: &Member) -> Result<Progress> {
        if let Some(server) = self.observation.server_at(member) {
            // The map of a forgotten server gets no updates.
            server.instance.hide_from_clients(self.owner).await?;
        }
        self.order(self.contact()?, &["FORGET", &member.id]).await?;
        Ok(Progress::acted("Removing", format!("the cluster has forgotten {}", member.pod_name())))
    }

    async fn assign(&self, gains: &[Gain<'_>]) -> Result<Progress> {
        if !self.end_restore().await? {
            return Ok(Progress::waiting("Creating", "the job of a cancelled restore is ending"));
        }
        for gain in gains {
            let mut words = vec!["ADDSLOTSRANGE".to_owned()];
            words.extend(bounds(gain));
            self.order(gain.server, &words).await?;
        }
        Ok(Progress::acted("Creating", "assigned the slots"))
    }

    async fn initialize(&mut self) -> Result<Progress> {
        self.end_restore().await?;
        // A resumed cluster is the original. Of any other restore, only its owner knows that.
        let reports = self.observation.reports();
        let mut primaries = reports.filter(|(_, it)| it.myself().is_some_and(Member::has_slots));
        let detached = primaries.find(|(_, it)| it.number("detached") > 0);
        if let Some((server, _)) = detached.filter(|_| self.status.suspension.is_some()) {
            let reply = self.connect(server).await?.run(&["ATTACH"]).await;
            reply.with_context(|| format!("ATTACH on {server}"))?;
            return Ok(Progress::acted("Resuming", "the pipelines may feed their sinks again"));
        }
        self.status.initialized = true;
        self.status.suspension = None;
        Ok(Progress::acted("Initialized", "the cluster has its data"))
    }

    async fn begin_moves(&self, gains: &[Gain<'_>]) -> Result<Progress> {
        let mut words = vec!["MIGRATESLOTS".to_owned()];
        for gain in gains {
            if !gain.member.has_slots() {
                self.copy_functions(gain.server).await.context("copying the functions")?;
            }
            words.push("SLOTSRANGE".to_owned());
            words.extend(bounds(gain));
            words.extend(["NODE".to_owned(), gain.member.id.clone()]);
        }
        self.order(self.contact()?, &words).await?;
        let count: usize = gains.iter().map(|it| slots::count(&it.slots)).sum();
        Ok(Progress::acted("Scaling", format!("moving {count} slots")))
    }

    /// Functions belong to a shard, and no move brings them along.
    async fn copy_functions(&self, target: &Server) -> Result<()> {
        let source = self.observation.members.iter().find(|it| it.has_slots());
        let source = source.and_then(|it| self.observation.server_at(it)).context("no primary")?;
        let libraries: Vec<u8> = self.connect(source).await?.ask(&["FUNCTION", "DUMP"]).await?;
        let command: [&[u8]; 4] = [b"FUNCTION", b"RESTORE", &libraries, b"REPLACE"];
        self.connect(target).await?.run(&command).await
    }

    async fn await_moves(&self) -> Result<Progress> {
        let mut connection = self.connect(self.contact()?).await?;
        let moves: Vec<BTreeMap<String, String>> =
            connection.ask(&["CLUSTER", "GETSLOTMIGRATIONS"]).await?;
        let mut failures = moves.iter().filter_map(|it| it.get("message"));
        Ok(match failures.find(|it| !it.is_empty()) {
            Some(why) => {
                Progress::stalled("MoveFailing", format!("a move of slots is tried again: {why}"))
            }
            None => Progress::waiting(
                "Scaling",
                format!("moves of slots that are left: {}", moves.len()),
            ),
        })
    }
}

fn bounds(gain: &Gain<'_>) -> impl Iterator<Item = String> {
    gain.slots.iter().flat_map(|range| [range.start().to_string(), range.end().to_string()])
}
