//! [`AccessControl`]: the users, what each may do, and the records of what they did.
//!
//! This room knows commands only by the numbers of a [`Catalog`].
//!
//! | module | subject |
//! |---|---|
//! | [`users`], [`user`] | all users; one of them, and a client's login |
//! | [`permissions`], [`selector`], `command_rules` | what a user may do, and the rules that change it |
//! | [`catalog`], [`rule`] | the commands that rules can name; the words and errors of rules |
//! | `absent` | what rules can name although this server lacks it |
//! | [`declarations`] | users in the ACL file and in the configuration |
//! | [`denials`], [`audit`] | ACL LOG; the audit log |

mod absent;
pub(crate) mod audit;
pub(crate) mod catalog;
mod command_rules;
pub(crate) mod declarations;
pub(crate) mod denials;
pub mod permissions;
pub mod rule;
pub mod selector;
pub(crate) mod user;
pub mod users;

use std::sync::Arc;

use ferrokit_engine::Result;
use ferrokit_service::config_file::refused;
use ferrokit_storage::Host;

use self::audit::AuditLog;
use self::catalog::Catalog;
use self::denials::DenialLog;
use self::users::Users;
use crate::configuration::settings::Settings;

/// The state of this room.
pub struct AccessControl {
    pub users: Users,
    pub(crate) denials: DenialLog,
    pub(crate) audit: Arc<AuditLog>,
    /// Held by ACL LOAD and ACL SAVE, so that neither overtakes the other.
    pub(crate) using_file: tokio::sync::Mutex<()>,
}

impl AccessControl {
    /// Reads the configured users, and opens the audit log.
    ///
    /// # Errors
    /// `InvalidArgument`, which names the file and line of a faulty user.
    pub fn new(host: &Host, settings: &Arc<Settings>, catalog: Catalog) -> Result<Self> {
        let users = Users::new(Arc::clone(settings), catalog);
        let declared = host.wait(declarations::configured(host.fs.as_ref(), settings));
        declared.and_then(|declared| users.replace_all(&declared, &|_| false)).map_err(refused)?;
        Ok(Self {
            users,
            denials: DenialLog::default(),
            audit: Arc::new(AuditLog::open(settings, Arc::clone(&host.env.clock))?),
            using_file: tokio::sync::Mutex::default(),
        })
    }
}
