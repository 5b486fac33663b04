//! The handle of a vector set. `ferrokit-vector-sets` tests the contents.

use std::ops::Bound;

use ferrokit::{ErrorKind, block_on};

fn direction(number: usize) -> [f32; 2] {
    (number as f32 / 40.0).sin_cos().into()
}

#[test]
fn a_vector_set_works_in_the_store_and_in_transactions() {
    let kv = ferrokit::blocking::open("memory:").unwrap();
    let set = kv.vector_set("set");
    for number in 0..200 {
        assert!(set.add(format!("e{number:03}"), &direction(number)).unwrap());
    }
    let nearest = |number| set.nearest(&direction(number), 1).unwrap().remove(0).name;
    assert_eq!(set.add("wrong", &[1.0]).unwrap_err().kind(), ErrorKind::Refused);
    assert_eq!(set.names(Bound::Excluded(b"e007"), 2).unwrap(), ["e008", "e009"]);
    assert_eq!(set.sample(5).unwrap().len(), 5);

    block_on(async {
        let mut dropped = kv.as_async().transaction(["set"]).await;
        assert!(dropped.vector_set("set").remove("e050").await.unwrap());
        assert_eq!(nearest(50), b"e050");
        drop(dropped);

        let mut kept = kv.as_async().transaction(["set"]).await;
        assert!(kept.vector_set("set").set_attributes("e050", "{}").await.unwrap());
        assert!(kept.vector_set("set").remove("e060").await.unwrap());
        kept.commit().await.unwrap();
    });
    assert_eq!(nearest(50), b"e050");
    assert_ne!(nearest(60), b"e060");
    assert_eq!(set.attributes("e050").unwrap().unwrap(), "{}");
    assert_eq!(set.info().unwrap().unwrap().len, 199);
    kv.close().unwrap();
}
