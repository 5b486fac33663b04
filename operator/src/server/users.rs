//! The users. A starting server reads them from a Secret, and a running one gets them by commands.
//!
//! A user whose Secret or rules are wrong keeps its former passwords or rules. The others change.

use std::collections::BTreeSet;

use anyhow::{Context, Result};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use serde_json::json;

use super::observation::Server;
use super::pods::{OPERATOR_USER, PASSWORD_KEY, USERS_KEY, users_secret};
use super::report::Report;
use super::users_file::{self, User, Users, hashes_of};
use super::{Cluster, suspension};
use crate::api::cluster::Stage;
use crate::api::common::SecretKey;
use crate::control::{Progress, Setbacks, fingerprint, value_of};

/// The fingerprint of the users that the pod's current process has got.
const USERS_ANNOTATION: &str = "ferrokit.github.io/users";
const DEFAULT_USER: &str = "default";
/// No spec can have this name.
const TRIAL_USER: &str = "ferrokit-operator/trial";
const ALL_RIGHTS: &str = "~* &* +@all";
/// After the key of a password, this names the key of a second one. The lines of one value would
/// not do, because a password may have line breaks, and applications read the same key.
const SECOND_KEY_SUFFIX: &str = "-previous";

impl Cluster<'_> {
    /// `None` if all servers that answer had the users already.
    pub(super) async fn update_users(
        &mut self,
        setbacks: &mut Setbacks,
    ) -> Result<Option<Progress>> {
        let users = self.wanted_users(setbacks).await?;
        let file = users_file::write(&users);
        let secret = json!({"data": {USERS_KEY: ByteString(file.clone().into_bytes())}});
        let stored = self.owner.apply::<Secret>(&users_secret(self.owner), secret).await;
        // A restore brings the users of its tenants along, so the users are sent again after it.
        let phase = if self.status.initialized { "" } else { "filling" };
        let mark =
            |report: &Report| fingerprint(&format!("{}{phase}{file}", report.text("run_id")));
        let mut outdated = Vec::from_iter(
            self.observation.answering().map(|(server, report)| (server, mark(report))),
        );
        outdated.retain(|(server, mark)| {
            server.instance.pod_annotation(USERS_ANNOTATION) != Some(mark)
        });
        if outdated.is_empty() {
            return stored.map(|()| None);
        }
        if self.stage() == Some(Stage::Uploading) {
            return Ok(Some(suspension::lock_users_out(self.status)));
        }
        let mut outcome = stored;
        for (server, mark) in &outdated {
            outcome = outcome.and(self.send_users(server, &users, mark).await);
        }
        outcome?;
        let names = Vec::from_iter(outdated.iter().map(|(server, _)| server.to_string()));
        Ok(Some(Progress::acted("SettingUsers", format!("set the users of {}", names.join(", ")))))
    }

    async fn wanted_users(&self, setbacks: &mut Setbacks) -> Result<Users> {
        let former = self.former_users().await?;
        let mut users = Users::new();
        for listed in &self.spec.users {
            let name = &listed.name;
            let hashes = match &listed.password_secret {
                Some(secret) => self.hashes_in(secret).await,
                None => Ok(BTreeSet::new()),
            };
            let hashes = or_former(hashes, name, &former, setbacks);
            let user = User::new(hashes, &listed.rules);
            users.insert(name.clone(), self.with_valid_rights(name, user, &former, setbacks).await);
        }
        if !users.contains_key(DEFAULT_USER) {
            let hashes = or_former(self.generated_hashes().await, DEFAULT_USER, &former, setbacks);
            users.insert(DEFAULT_USER.to_owned(), User::new(hashes, ALL_RIGHTS));
        }
        for user in users.values_mut() {
            user.is_locked_out = suspension::locks_users_out(self.status);
        }
        let own_hashes = hashes_of(self.access.password.as_bytes());
        users.insert(OPERATOR_USER.to_owned(), User::new(own_hashes, ALL_RIGHTS));
        Ok(users)
    }

    async fn former_users(&self) -> Result<Users> {
        let secret = self.owner.api::<Secret>().get_opt(&users_secret(self.owner)).await?;
        let file = secret.and_then(|it| it.data?.remove(USERS_KEY)).unwrap_or_default();
        let mut users = users_file::parse(&String::from_utf8_lossy(&file.0));
        let mut problems = self.observation.servers.iter().filter_map(|it| it.instance.problem());
        let is_refused = problems.any(|it| it.contains(USERS_KEY));
        // A server must start before it can tell which of the rules is wrong.
        if is_refused && self.observation.answering().next().is_none() {
            users.values_mut().for_each(|user| user.rights = "off".to_owned());
        }
        Ok(users)
    }

    async fn hashes_in(&self, key: &SecretKey) -> Result<BTreeSet<String>> {
        let secret = self.owner.secret(&key.name).await?;
        let mut hashes = hashes_of(&value_of(&secret, &key.key)?);
        if let Ok(second) = value_of(&secret, &format!("{}{SECOND_KEY_SUFFIX}", key.key)) {
            hashes.extend(hashes_of(&second));
        }
        Ok(hashes)
    }

    async fn generated_hashes(&self) -> Result<BTreeSet<String>> {
        let name = format!("{}-password", self.owner.name);
        self.owner.generated_secret(&name, PASSWORD_KEY).await?;
        self.hashes_in(&SecretKey { name, key: PASSWORD_KEY.to_owned() }).await
    }

    /// With a wrong rule in the file, no server could start. So one has to accept new rules first.
    async fn with_valid_rights(
        &self,
        name: &str,
        user: User,
        former: &Users,
        setbacks: &mut Setbacks,
    ) -> User {
        let former_rights = former.get(name).map_or("off", |it| &it.rights);
        if user.rights == former_rights {
            return user;
        }
        if let Some((server, _)) = self.observation.answering().next() {
            match self.try_rules(server, &user).await {
                Ok(()) => return user,
                Err(error) => {
                    setbacks.add("WrongUser", format!("the rules of the user {name}: {error:#}"))
                }
            }
        }
        User::new(user.hashes, former_rights)
    }

    async fn try_rules(&self, server: &Server, user: &User) -> Result<()> {
        let mut connection = self.connect(server).await?;
        let rules = user.rules();
        let mut command = vec!["ACL", "SETUSER", TRIAL_USER];
        command.extend(rules.split(' '));
        // Nobody can log in as this user, and no tenant stores it.
        command.extend(["off", "namespace:default"]);
        connection.run(&command).await?;
        connection.run(&["ACL", "DELUSER", TRIAL_USER]).await
    }

    /// ACL LOAD would disconnect the clients, and the pod's file may still be the former one.
    async fn send_users(&self, server: &Server, users: &Users, mark: &str) -> Result<()> {
        let mut connection = self.connect(server).await?;
        // If this ends halfway, the server has neither the former users nor these.
        server.instance.annotate_pod(self.owner, json!({USERS_ANNOTATION: null})).await?;
        let present: Vec<String> = connection.ask(&["ACL", "USERS"]).await?;
        for name in present.iter().filter(|name| !users.contains_key(*name)) {
            connection.run(&["ACL", "DELUSER", name]).await?;
        }
        // A server of another release may refuse a rule that the trial has accepted.
        let mut outcome = Ok(());
        for (name, user) in users {
            let rules = user.rules();
            // `reset` keeps the tenant, which the user would then lose only at the next start.
            let mut command = vec!["ACL", "SETUSER", name, "namespace:default"];
            command.extend(rules.split(' '));
            let reply = connection.run(&command).await;
            outcome = outcome.and(reply.with_context(|| format!("the user {name} on {server}")));
        }
        outcome?;
        server.instance.annotate_pod(self.owner, json!({USERS_ANNOTATION: mark})).await
    }
}

fn or_former(
    hashes: Result<BTreeSet<String>>,
    name: &str,
    former: &Users,
    setbacks: &mut Setbacks,
) -> BTreeSet<String> {
    hashes.unwrap_or_else(|error| {
        let why = Progress::failed(&error).message;
        setbacks.add("WrongUser", format!("the password of the user {name}: {why}"));
        former.get(name).map(|it| it.hashes.clone()).unwrap_or_default()
    })
}
