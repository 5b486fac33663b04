//! The identity of the store's directory: that of its file `IDENTITY`, which a copy does not share.
//!
//! A backup that is copied over the files would keep that identity. So each start replaces the file,
//! and the records of such a backup name an earlier one. That needs a file system that tells when a
//! file was created, since the number of its inode can return.

use ferrokit_engine::{Durability, EngineUrl, Result};
use ferrokit_redis::Store;
use ferrokit_storage::atomic_file::{join, renew_file};
use ferrokit_storage::identity::IDENTITY_FILE_NAME;
use ferrokit_storage::{Fs, OpenMode};

use super::records::{self, Contact, DirectoryChange, default_if_damaged};

/// Returns the identity, which is 0 if there is none. The records of an original may still name the
/// one before, if the device is full.
pub(super) async fn renew_identity(
    store: &Store,
    fs: &dyn Fs,
    engine_url: &str,
) -> Result<DirectoryChange> {
    let Ok(url) = EngineUrl::parse(engine_url) else { return Ok(DirectoryChange::default()) };
    let found = identity_of(fs, url.path()).unwrap_or(0);
    let can_sync = store.own_engine().capabilities().strongest_durability == Durability::Synced;
    let unchanged = DirectoryChange { from: found, to: found };
    if found == 0 || !can_sync || store.check_replicable().is_err() {
        return Ok(unchanged);
    }
    let last = records::load_or_default::<DirectoryChange>(store).await?;
    // A crash may have ended the last start before its records were written.
    let last = if last.to == found { last } else { unchanged };
    // Without this, a crash after the rename would make the store look like a copy.
    let announce = async |to| {
        records::save(store, &DirectoryChange { from: found, to }, Durability::Synced).await
    };
    let renewed = async {
        finish(store, last).await?;
        renew_file(fs, url.path(), IDENTITY_FILE_NAME, announce).await
    };
    // A server must start on a full device too.
    if let Err(error) = renewed.await {
        tracing::warn!(%error, "the identity of the store's directory is not renewed");
        return Ok(last);
    }
    let change = DirectoryChange { from: found, to: identity_of(fs, url.path())? };
    if let Err(error) = finish(store, change).await {
        tracing::warn!(%error, "the identity of the store's directory is not recorded");
    }
    Ok(change)
}

fn identity_of(fs: &dyn Fs, directory: &str) -> Result<u64> {
    fs.open(&join(directory, IDENTITY_FILE_NAME), OpenMode::Read)?.identity()
}

/// Lets the records that name the earlier identity name the new one.
async fn finish(store: &Store, DirectoryChange { from, to }: DirectoryChange) -> Result<()> {
    if from == to {
        return Ok(());
    }
    let contact = records::load_or_default::<Contact>(store).await?;
    if contact.directory == from {
        records::save(store, &Contact { directory: to, ..contact }, Durability::Os).await?;
    }
    if default_if_damaged(store.last_directory().await)? == Some(from) {
        store.set_last_directory(to).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use ferrokit_storage::Host;
    use ferrokit_storage::sim::{CrashMode, SimMachine};

    use super::*;

    const URL: &str = "lsm:data";

    fn open(host: &Host) -> Store {
        let store = Store::new(ferrokit_engines::open(host, URL).unwrap(), &host.env);
        store.set_durability(Durability::Os).unwrap();
        store
    }

    #[test]
    fn a_stored_change_is_read() {
        let stored = b"\0\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0";
        assert_eq!(records::Record::decode(stored), Some(DirectoryChange { from: 1, to: 2 }));
    }

    #[test]
    fn no_crash_of_a_start_makes_the_store_look_like_a_copy() {
        for steps in 0.. {
            let machine = SimMachine::new(1);
            let host = machine.host();
            let store = open(&host);
            let renew = || host.wait(renew_identity(&store, &*host.fs, URL));
            let first = renew().unwrap().to;
            host.wait(store.set_last_directory(first)).unwrap();
            let contact = Contact { directory: first, ..Contact::default() };
            host.wait(records::save(&store, &contact, Durability::Os)).unwrap();
            assert_ne!(renew().unwrap().to, first);
            machine.crash_at(machine.io_count() + steps);
            _ = renew();
            let has_crashed = machine.is_frozen();

            let after = machine.crash(CrashMode::DropUnsynced);
            let host = after.host();
            let store = open(&host);
            let identity = host.wait(renew_identity(&store, &*host.fs, URL)).unwrap().to;
            assert_eq!(host.wait(store.last_directory()).unwrap(), Some(identity), "{steps}");
            let contact: Contact = host.wait(records::load_or_default(&store)).unwrap();
            assert_eq!(contact.directory, identity, "{steps}");
            if !has_crashed {
                break;
            }
        }
    }
}
