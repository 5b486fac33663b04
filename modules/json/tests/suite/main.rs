//! Documents on a store. They are one program, which builds faster than many.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

mod causes;
mod costs;
mod format;
mod functions;
mod model;
mod paths;
mod random;
mod texts;

use ferrokit_json::{Condition, Json, Layout, Path, Value};
use ferrokit_module::store::{ClientId, KeyspaceId, Store, Tally};
use ferrokit_module::{Db, Result};
use ferrokit_storage::Host;
use ferrokit_storage::sim::SimMachine;

const KEY: &[u8] = b"document";

/// A store on a simulated machine.
struct Case {
    store: Store,
    host: Host,
    machine: SimMachine,
}

impl Case {
    fn open(url: &str, machine: SimMachine) -> Self {
        let host = machine.host();
        let mut store = Store::new(ferrokit_engines::open(&host, url).unwrap(), &host.env);
        store.register_type(Json).unwrap();
        Self { store, host, machine }
    }

    fn with(document: &str) -> Self {
        let case = Self::open("memory:", SimMachine::new(1));
        case.set("$", document).unwrap();
        case
    }

    /// Runs commands on the first database, and waits until they are durable.
    fn run<T>(&self, commands: impl AsyncFnOnce(&mut Db<'_>) -> Result<T>) -> Result<T> {
        let mut tally = Tally::default();
        let answer =
            self.host.wait(commands(&mut self.store.db(KeyspaceId(0), ClientId(0), &mut tally)))?;
        self.host.wait(self.store.committed(tally.ticket))?;
        Ok(answer)
    }

    fn set(&self, path: &str, text: &str) -> Result<bool> {
        let path = Path::parse(path)?;
        let value = Value::parse(text)?;
        self.run(async |db| ferrokit_json::set(db, KEY, &path, &value, Condition::Always).await)
    }

    fn delete(&self, path: &str) -> usize {
        self.run(async |db| ferrokit_json::delete(db, KEY, &Path::parse(path)?).await).unwrap()
    }

    fn get(&self, path: &str) -> Result<String> {
        let paths = [Path::parse(path)?];
        let text =
            self.run(async |db| ferrokit_json::get(db, KEY, &paths, Layout::default()).await)?;
        Ok(String::from_utf8(text.unwrap()).unwrap())
    }

    /// The entries beside the document's state.
    fn entries(&self) -> usize {
        self.run(async |db| Ok(db.read_value::<Json>(KEY).await?.tree_len())).unwrap()
    }
}

fn array_of(count: usize, element: impl Fn(usize) -> String) -> String {
    format!("[{}]", (0..count).map(element).collect::<Vec<_>>().join(","))
}

fn object_of(count: usize, value: impl Fn(usize) -> String) -> String {
    let member = |number| format!(r#""name{number}":{}"#, value(number));
    format!("{{{}}}", (0..count).map(member).collect::<Vec<_>>().join(","))
}
