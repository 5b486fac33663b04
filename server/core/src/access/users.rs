//! [`Users`]: all users of a server.
//!
//! Lock order: the table, then the index of passwords or the permissions of one user.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex};

use ferrokit_protocol::shown;
use tokio::sync::watch;

use super::catalog::Catalog;
use super::permissions::{Defaults, PasswordHash, Permissions};
use super::rule::{FaultyRule, is_one_word};
use super::user::User;
use crate::configuration::settings::Settings;
use crate::configuration::settings::choices::ChannelDefault;
use crate::configuration::settings::user_lines::UserLine;
use crate::system::lock;

/// The user of a new connection. It cannot be removed.
pub const DEFAULT_USER: &[u8] = b"default";

/// An error names at most so many faulty lines.
const FAULTS_SHOWN: usize = 10;

/// What a change of a user means for its clients.
pub enum Change {
    /// They go on with the new permissions.
    Changed(Arc<User>),
    /// The same, but the new permissions may deny some of their subscriptions.
    LostTopics(Arc<User>),
    /// They must be disconnected, because the user has another tenant now.
    Moved(Arc<User>),
    /// They must be disconnected. Until then they may do nothing.
    Removed(Arc<User>),
}

impl Change {
    pub fn user(&self) -> &Arc<User> {
        let (Self::Changed(user)
        | Self::LostTopics(user)
        | Self::Moved(user)
        | Self::Removed(user)) = self;
        user
    }
}

/// Whether the store keeps a user. A line in a file would bring it back after its removal.
pub(crate) type IsStored<'a> = &'a dyn Fn(&User) -> bool;

/// The users with the rule `noname`. A password that several have belongs to none.
type ByPassword = HashMap<PasswordHash, Option<Arc<User>>>;

pub struct Users {
    settings: Arc<Settings>,
    catalog: Catalog,
    default_user: Arc<User>,
    /// The default user is among them.
    by_name: Mutex<BTreeMap<Box<[u8]>, Arc<User>>>,
    /// Made at the first login after a change.
    by_password: Mutex<Option<ByPassword>>,
    news: watch::Sender<()>,
}

impl Users {
    /// Only the default user.
    pub fn new(settings: Arc<Settings>, catalog: Catalog) -> Self {
        let defaults = Defaults { catalog: &catalog, has_all_channels: false };
        let permissions = Permissions::of_default_user(defaults, &settings.requirepass.get());
        let default_user = User::new(DEFAULT_USER, permissions);
        let by_name = Mutex::new([(DEFAULT_USER.into(), Arc::clone(&default_user))].into());
        let by_password = Mutex::default();
        Self { settings, catalog, default_user, by_name, by_password, news: Default::default() }
    }

    /// Tells of each change.
    pub fn subscribe(&self) -> watch::Receiver<()> {
        self.news.subscribe()
    }

    /// The caller holds the table, so nobody sees it before its change.
    fn note_change(&self) {
        *lock(&self.by_password) = None;
        self.news.send_replace(());
    }

    fn defaults(&self) -> Defaults<'_> {
        let has_all_channels = self.settings.acl_pubsub_default.get() == ChannelDefault::All;
        Defaults { catalog: &self.catalog, has_all_channels }
    }

    fn undeclared_default_user(&self) -> Permissions {
        Permissions::of_default_user(self.defaults(), &self.settings.requirepass.get())
    }

    pub fn default_user(&self) -> &Arc<User> {
        &self.default_user
    }

    pub fn get(&self, name: &[u8]) -> Option<Arc<User>> {
        lock(&self.by_name).get(name).cloned()
    }

    /// All users, by name.
    pub fn all(&self) -> Vec<Arc<User>> {
        lock(&self.by_name).values().cloned().collect()
    }

    /// The user, if it may log in with this password.
    pub(crate) fn authenticate(&self, name: &[u8], password: &[u8]) -> Option<Arc<User>> {
        let user = self.get(name);
        // An unknown name takes as long as a wrong password.
        let is_accepted =
            user.as_ref().unwrap_or(&self.default_user).permissions().accepts(password);
        let user = user.filter(|_| is_accepted);
        // An open default user would take the password of any other one.
        let is_proven = user.as_ref().is_some_and(|it| !it.permissions().takes_any_password());
        if name != DEFAULT_USER || is_proven {
            return user;
        }
        self.nameless_owner_of(password).unwrap_or(user)
    }

    /// Whether a user with the rule `noname` has this password.
    pub(crate) fn is_nameless_password(&self, password: &[u8]) -> bool {
        self.nameless_owner_of(password).is_some()
    }

    fn nameless_owner_of(&self, password: &[u8]) -> Option<Option<Arc<User>>> {
        let hash = PasswordHash::of(password);
        let by_name = lock(&self.by_name);
        let mut by_password = lock(&self.by_password);
        by_password.get_or_insert_with(|| index_passwords(by_name.values())).get(&hash).cloned()
    }

    /// Applies all rules or none, to a user that is created if necessary.
    pub fn set<'w>(
        &self,
        name: &[u8],
        words: impl Iterator<Item = &'w [u8]>,
    ) -> Result<Change, FaultyRule> {
        let defaults = self.defaults();
        self.change(name, |present| present.with_rules(defaults, words))
    }

    /// Gives a user just the permissions of [`Permissions::words`].
    pub fn replace(&self, name: &[u8], words: &[Vec<u8>]) -> Result<Change, FaultyRule> {
        let defaults = Defaults { has_all_channels: false, ..self.defaults() };
        let words = words.iter().map(Vec::as_slice);
        self.change(name, |_| Permissions::new(defaults).with_rules(defaults, words))
    }

    fn change(
        &self,
        name: &[u8],
        convert: impl FnOnce(Permissions) -> Result<Permissions, FaultyRule>,
    ) -> Result<Change, FaultyRule> {
        let mut by_name = lock(&self.by_name);
        self.note_change();
        if let Some(user) = by_name.get(name) {
            let permissions = convert(Permissions::clone(&user.permissions()))?;
            return Ok(change(user, permissions));
        }
        let user = User::new(name, convert(Permissions::new(self.defaults()))?);
        by_name.insert(name.into(), Arc::clone(&user));
        Ok(Change::Changed(user))
    }

    /// Gives the default user the password of `requirepass`.
    pub(crate) fn apply_required_password(&self) {
        let _one_at_a_time = lock(&self.by_name);
        let mut permissions = Permissions::clone(&self.default_user.permissions());
        permissions.require_password(&self.settings.requirepass.get());
        self.default_user.replace(permissions);
    }

    /// Returns `None` for the default user, and if there is no such user.
    pub fn remove(&self, name: &[u8]) -> Option<Change> {
        let mut by_name = lock(&self.by_name);
        let user = (name != DEFAULT_USER).then(|| by_name.remove(name)).flatten()?;
        self.note_change();
        Some(self.revoke(user))
    }

    fn revoke(&self, user: Arc<User>) -> Change {
        user.replace(Permissions::new(Defaults { has_all_channels: false, ..self.defaults() }));
        Change::Removed(user)
    }

    /// Replaces all users but the stored ones by the declared ones, or changes nothing. As in Redis, the default user
    /// is changed, and each other one is removed and created again.
    ///
    /// # Errors
    /// The faulty lines, without passwords.
    pub(crate) fn replace_all(
        &self,
        lines: &[UserLine],
        is_stored: IsStored<'_>,
    ) -> Result<Vec<Change>, String> {
        let mut declared = self.read(lines)?;
        let of_default = declared.remove(DEFAULT_USER);
        if of_default.is_some() && !self.settings.requirepass.is_empty() {
            tracing::warn!("requirepass has no effect: the default user is declared");
        }
        let of_default = of_default.unwrap_or_else(|| self.undeclared_default_user());
        let mut by_name = lock(&self.by_name);
        self.note_change();
        let mut earlier = std::mem::take(&mut *by_name);
        by_name.extend(earlier.remove_entry(DEFAULT_USER));
        let is_kept = |user: &Arc<User>| is_stored(user) && !declared.contains_key(&*user.name);
        let (kept, gone): (Vec<_>, Vec<_>) = earlier.into_values().partition(is_kept);
        by_name.extend(kept.into_iter().map(|user| (user.name.clone(), user)));
        let mut changes: Vec<Change> = gone.into_iter().map(|it| self.revoke(it)).collect();
        changes.push(change(&self.default_user, of_default));
        for (name, permissions) in declared {
            let user = User::new(name, permissions);
            user.note_declared();
            by_name.insert(name.into(), Arc::clone(&user));
            changes.push(Change::Changed(user));
        }
        Ok(changes)
    }

    fn read<'l>(&self, lines: &'l [UserLine]) -> Result<BTreeMap<&'l [u8], Permissions>, String> {
        let defaults = self.defaults();
        let mut declared = BTreeMap::new();
        let mut faults = Vec::new();
        for UserLine { origin, name, rules } in lines {
            let rules = rules.iter().map(Vec::as_slice);
            let permissions = Permissions::new(defaults).with_rules(defaults, rules);
            let fault = match permissions {
                _ if !is_name(name) => "a user needs a name of one word".to_owned(),
                Err(faulty) => faulty.without_secrets(),
                Ok(permissions) => match declared.insert(name.as_slice(), permissions) {
                    Some(_) => format!("Duplicate user '{}' found", shown(name)),
                    None => continue,
                },
            };
            faults.push(format!("{origin}: {fault}."));
        }
        faults.truncate(FAULTS_SHOWN);
        if faults.is_empty() { Ok(declared) } else { Err(faults.join(" ")) }
    }

    /// The lines that declare all users.
    pub fn lines(&self) -> Vec<UserLine> {
        let line = |user: &Arc<User>| UserLine::new(&user.name, user.permissions().words());
        lock(&self.by_name).values().map(line).collect()
    }

    /// The same for a file, which from then on declares these users.
    fn declare(&self, is_stored: IsStored<'_>) -> Vec<UserLine> {
        let mut users = self.all();
        users.retain(|user| !is_stored(user));
        users.iter().for_each(|user| user.note_declared());
        users.iter().map(|user| UserLine::new(&user.name, user.permissions().words())).collect()
    }

    /// The same for the ACL file. It lacks a default user that is as open as an undeclared one,
    /// because that line would override a later `requirepass`.
    pub(crate) fn lines_of_file(&self, is_stored: IsStored<'_>) -> Vec<UserLine> {
        match self.settings.requirepass.is_empty() {
            true => self.lines_of_configuration(is_stored),
            false => self.declare(is_stored),
        }
    }

    /// The same for a configuration file. It lacks the default user while `requirepass` says all
    /// about it, because that line would override a later `requirepass`.
    pub(crate) fn lines_of_configuration(&self, is_stored: IsStored<'_>) -> Vec<UserLine> {
        let implied = self.undeclared_default_user().words();
        let mut lines = self.declare(is_stored);
        lines.retain(|line| line.name != DEFAULT_USER || line.rules != implied);
        lines
    }
}

fn index_passwords<'u>(users: impl Iterator<Item = &'u Arc<User>>) -> ByPassword {
    let mut index = ByPassword::new();
    for user in users {
        for hash in user.permissions().nameless_passwords() {
            let is_shared = index.contains_key(hash);
            if is_shared {
                let user = shown(&user.name);
                tracing::warn!(%user, "another user has the same password, so both need their names");
            }
            index.insert(*hash, (!is_shared).then(|| Arc::clone(user)));
        }
    }
    index
}

/// Whether a user may have this name.
pub(crate) fn is_name(name: &[u8]) -> bool {
    !name.is_empty() && is_one_word(name)
}

fn change(user: &Arc<User>, permissions: Permissions) -> Change {
    let earlier = user.replace(permissions);
    match user.permissions().has_topics_of(&earlier) {
        _ if user.permissions().tenant() != earlier.tenant() => Change::Moved(Arc::clone(user)),
        true => Change::Changed(Arc::clone(user)),
        false => Change::LostTopics(Arc::clone(user)),
    }
}
