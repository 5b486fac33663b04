//! The workloads of the conformance suite, on real threads.

use ferrokit::{Builder, block_on};
use ferrokit_conformance::isolation::{Run, TransactStore, Workload};
use ferrokit_storage::sim::SimMachine;

use crate::common::URLS;

#[test]
fn histories_are_strictly_serializable() {
    for (_, url) in URLS {
        for &workload in Workload::ALL {
            let host = SimMachine::new(7).threaded_host();
            let kv = Builder::new(*url).host(host).open_blocking().unwrap();
            let store = TransactStore::new(kv.clone(), |task| block_on(task));
            let history = Run::new(workload, 7).commits(100).record(&store);
            history.check().expect(url);
            assert_eq!(history.errors().next(), None, "{url}");
            block_on(kv.close()).unwrap();
        }
    }
}
