//! The body of the fuzz target `rdb_file`.

use super::load::{LoadOptions, load};
use super::marker::begin_load;
use super::report::RdbError;
use super::save::{Format, SaveOptions, save};
use crate::store::Store;

/// Loads any bytes in place of a store's data. Returns whether they were a valid file.
///
/// # Panics
/// If the store fails; or if it cannot save what it has loaded, or load what it has saved.
pub async fn load_anything(store: &Store, mut bytes: &[u8]) -> bool {
    begin_load(store).await.expect("the store can be cleared");
    match load(store, &mut bytes, LoadOptions::default(), &mut |_| {}).await {
        Ok(_) => {}
        Err(RdbError::Store(refusal)) => panic!("the store has failed: {refusal}"),
        Err(_) => return false,
    }
    let mut file = Vec::new();
    let options = SaveOptions { format: Format::Redis8_8, ..SaveOptions::default() };
    let saved = save(store, &[], &mut file, options, &mut |_| {}).await.expect("it can be saved");
    begin_load(store).await.expect("the store can be cleared");
    let again = load(store, &mut file.as_slice(), LoadOptions::default(), &mut |_| {}).await;
    let again = again.expect("what was saved can be loaded");
    assert_eq!(again.keys + again.expired_keys, saved.keys);
    true
}
