//! Time series for ferrokit, as a module.

use ferrokit_module::Module;

/// The module. Clients know it by this name, and choose features by this version.
pub fn module() -> Module {
    Module::new("timeseries", 11206)
}
