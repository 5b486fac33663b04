//! [`User`]: a name with its current permissions. [`Login`]: a client's view of its user.
//!
//! Permissions are replaced as a whole, and each replacement raises the user's version. A login
//! keeps the permissions of the version that it saw last, so a command pays one load for them.

use std::cell::{Cell, Ref, RefCell};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use super::permissions::Permissions;
use crate::system::lock;

pub struct User {
    pub name: Box<[u8]>,
    permissions: Mutex<Arc<Permissions>>,
    version: AtomicU64,
    /// A file has a line for it.
    is_declared: AtomicBool,
}

impl User {
    pub fn new(name: &[u8], permissions: Permissions) -> Arc<Self> {
        let permissions = Mutex::new(Arc::new(permissions));
        let is_declared = AtomicBool::new(false);
        Arc::new(Self { name: name.into(), permissions, version: AtomicU64::new(0), is_declared })
    }

    pub fn is_declared(&self) -> bool {
        self.is_declared.load(Ordering::SeqCst)
    }

    pub(super) fn note_declared(&self) {
        self.is_declared.store(true, Ordering::SeqCst);
    }

    pub fn permissions(&self) -> Arc<Permissions> {
        Arc::clone(&lock(&self.permissions))
    }

    /// Returns the earlier permissions.
    pub fn replace(&self, permissions: Permissions) -> Arc<Permissions> {
        let earlier = std::mem::replace(&mut *lock(&self.permissions), Arc::new(permissions));
        self.version.fetch_add(1, Ordering::Release);
        earlier
    }
}

/// The user of a session.
pub struct Login {
    user: Arc<User>,
    /// The permissions are at least as new as this version.
    version: Cell<u64>,
    permissions: RefCell<Arc<Permissions>>,
    is_unrestricted: Cell<bool>,
}

impl Login {
    pub fn new(user: Arc<User>) -> Self {
        let version = Cell::new(user.version.load(Ordering::Acquire));
        let permissions = user.permissions();
        let is_unrestricted = Cell::new(permissions.is_unrestricted());
        Self { user, version, permissions: RefCell::new(permissions), is_unrestricted }
    }

    pub fn user(&self) -> &Arc<User> {
        &self.user
    }

    /// The user's current permissions; `None` if they allow everything.
    #[inline]
    pub fn restrictions(&self) -> Option<Ref<'_, Permissions>> {
        let version = self.user.version.load(Ordering::Acquire);
        if version != self.version.get() {
            self.refresh(version);
        }
        (!self.is_unrestricted.get()).then(|| Ref::map(self.permissions.borrow(), |it| &**it))
    }

    #[cold]
    fn refresh(&self, version: u64) {
        let permissions = self.user.permissions();
        self.is_unrestricted.set(permissions.is_unrestricted());
        self.permissions.replace(permissions);
        self.version.set(version);
    }
}
