//! Fields of hashes that expire.

use std::time::Duration;

use ferrokit::{Ttl, UnixMillis};

use crate::common::{Case, on_every_engine};
use crate::pages::let_time_pass;

on_every_engine!(each_field_has_its_own_expiry, a_hash_goes_with_its_last_field);

const MINUTE: Duration = Duration::from_secs(60);

fn each_field_has_its_own_expiry(case: &Case) {
    let hash = case.kv.hash("hash");
    case.run(async {
        let fields = ["expires", "extended", "overwritten", "past", "persists", "very late"];
        hash.set_many_ex(fields.map(|field| (field, "v")), MINUTE).await?;
        assert!(matches!(hash.ttl("expires").await?, Ttl::Left(left) if left.as_secs() >= 59));
        assert_eq!(hash.get_ex("extended", 2 * MINUTE).await?.unwrap(), "v");
        hash.set("overwritten", "w").await?;
        assert!(hash.expire_at("past", UnixMillis(1)).await?);
        assert!(!hash.expire("past", MINUTE).await?);
        assert!(hash.persist("persists").await? && !hash.persist("persists").await?);
        assert!(hash.expire("very late", Duration::MAX).await?);

        case.machine.clock().advance(MINUTE);
        assert_eq!(hash.ttl("expires").await?, Ttl::Absent);
        assert_eq!(hash.ttl("persists").await?, Ttl::Forever);
        assert_eq!(hash.len().await?, 4);
        assert!(hash.remove("extended").await? && hash.contains("very late").await?);
        Ok(())
    });
}

fn a_hash_goes_with_its_last_field(case: &Case) {
    let kv = &case.kv;
    case.run(async {
        kv.hash("plain").set_ex("field", "v", MINUTE).await?;
        let mut locking = kv.transaction(["locked"]).await;
        locking.hash("locked").set_ex("field", "v", MINUTE).await?;
        locking.commit().await?;
        kv.transact(|txn| async move { txn.hash("optimistic").set_ex("field", "v", MINUTE).await })
            .await
    });
    let_time_pass(case);
    assert_eq!(case.wait(kv.keys().to_vec()).unwrap().len(), 3);
    case.machine.clock().advance(MINUTE);
    let_time_pass(case);
    assert_eq!(case.wait(kv.keys().to_vec()).unwrap().len(), 0);
}
