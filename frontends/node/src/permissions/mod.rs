//! Named users, and their rights. The transport decides which right each call needs.

mod key_set;
mod rights;
mod user;

pub(crate) use self::rights::{Right, Rights};
pub(crate) use self::user::check_users;
pub use self::user::{Prefix, User};
