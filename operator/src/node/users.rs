//! The users. The operator writes their file into a Secret, and the nodes reload it.
//!
//! A user whose Secret is wrong keeps its former tokens. The others change.

use anyhow::{Context, Result};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::Timestamp;
use serde_json::json;

use super::Cluster;
use super::connection::parse_tokens;
use super::observation::Node;
use super::pods::{TOKEN_KEY, USERS_KEY, users_secret};
use super::users_file::{self, Account};
use crate::api::node_cluster::NodeUser;
use crate::control::{Progress, Setbacks, fingerprint};

/// A kubelet renews the files of a pod when the pod changes, and otherwise only once a minute.
const REFRESH_ANNOTATION: &str = "ferrokit.github.io/refresh";
const REFRESH_SECONDS: i64 = 5;

impl Cluster<'_> {
    /// `None` if all nodes that answer have the users.
    pub(super) async fn update_users(&self, setbacks: &mut Setbacks) -> Result<Option<Progress>> {
        let mut file = users_file::write(&self.accounts(setbacks).await?);
        if self.is_restoring() {
            file.clear();
        }
        // This token has no rights. A node that accepts it has loaded this version of the file.
        let proof = fingerprint(&(self.access.tokens.concat() + &file));
        file += &format!("[ferrokit-operator]\ntokens = [\"{proof}\"]\n");
        let secret = json!({"data": {USERS_KEY: ByteString(file.into_bytes())}});
        self.owner.apply::<Secret>(&users_secret(self.owner), secret).await?;
        let mut progress = None;
        for node in self.observation.nodes.iter().filter(|it| it.runs()) {
            if setbacks.note(self.has_loaded(node, &proof).await) != Some(true) {
                let message = format!("{node} has not loaded the users yet");
                progress = Some(Progress::waiting("SettingUsers", message));
            }
        }
        Ok(progress)
    }

    /// If not, its kubelet is urged.
    async fn has_loaded(&self, node: &Node, proof: &str) -> Result<bool> {
        if self.connect(node).await?.accepts(proof).await? {
            return Ok(true);
        }
        let turn = (Timestamp::now().as_second() / REFRESH_SECONDS).to_string();
        node.instance.annotate_pod(self.owner, json!({REFRESH_ANNOTATION: turn})).await?;
        Ok(false)
    }

    async fn accounts(&self, setbacks: &mut Setbacks) -> Result<Vec<Account>> {
        let former_file = self.former_file().await?;
        let mut readings = Vec::new();
        for user in &self.spec.users {
            readings.push((user.clone(), self.tokens_of(user).await));
        }
        if self.spec.users.iter().all(|it| it.name != "default") {
            readings.push((default_user(), self.generated_tokens().await));
        }
        let mut accounts = Vec::new();
        for (user, tokens) in readings {
            let tokens = tokens.unwrap_or_else(|error| {
                let why = Progress::failed(&error).message;
                setbacks.add("WrongUser", format!("the token of the user {}: {why}", user.name));
                users_file::tokens_in(&former_file, &user.name)
            });
            accounts.push(Account { user, tokens });
        }
        users_file::withhold_shared(&mut accounts, &self.access.tokens, &former_file, setbacks);
        Ok(accounts)
    }

    async fn former_file(&self) -> Result<String> {
        let secret = self.owner.api::<Secret>().get_opt(&users_secret(self.owner)).await?;
        let file = secret.and_then(|it| it.data?.remove(USERS_KEY)).unwrap_or_default();
        Ok(String::from_utf8_lossy(&file.0).into_owned())
    }

    async fn tokens_of(&self, user: &NodeUser) -> Result<Vec<String>> {
        let Some(secret) = &user.token_secret else { return Ok(Vec::new()) };
        let text = self.owner.secret_value(&secret.name, &secret.key).await?;
        parse_tokens(&text).with_context(|| format!("the Secret {}", secret.name))
    }

    async fn generated_tokens(&self) -> Result<Vec<String>> {
        let secret = format!("{}-token", self.owner.name);
        let text = self.owner.generated_secret(&secret, TOKEN_KEY).await?;
        parse_tokens(&text).with_context(|| format!("the Secret {secret}"))
    }
}

fn default_user() -> NodeUser {
    let all = vec!["/user/".to_owned(), "/system/".to_owned()];
    let name = "default".to_owned();
    NodeUser { name, read: all.clone(), write: all, admin: true, ..NodeUser::default() }
}
