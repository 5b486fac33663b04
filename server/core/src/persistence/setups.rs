//! What the server and its tools add to a store before they use it.

use ferrokit_engine::{Error, Result};
use ferrokit_module::{Module, StoreSetup};
use ferrokit_redis::types::{TypeName, ValueType};
use ferrokit_redis::{Refusal, Store};

/// A typed table of the embedded library. No command reads its rows, but it can be copied and dumped.
struct TableType;

impl ValueType for TableType {
    const NAME: TypeName = TypeName::new("ferro-tbl");
}

/// Takes the setups out of the modules, each with its module's name, and adds the one for tables.
pub fn take_setups(modules: &mut [Module]) -> Vec<(&'static str, StoreSetup)> {
    let mut tables = Module::new("tables", 1);
    tables.value_type(TableType);
    let mut setups = Vec::new();
    for module in std::iter::once(&mut tables).chain(modules.iter_mut()) {
        let name = module.name;
        setups.extend(module.setups.drain(..).map(|setup| (name, setup)));
    }
    setups
}

pub(super) async fn run_setups(store: &mut Store, setups: Vec<(&str, StoreSetup)>) -> Result<()> {
    for (module, setup) in setups {
        setup(store).await.map_err(|refusal| match refusal {
            Refusal::Engine(error) => error,
            Refusal::Text(why) => {
                Error::invalid("modules", format!("the module '{module}': {why}"))
            }
        })?;
    }
    Ok(())
}
