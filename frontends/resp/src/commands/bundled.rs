//! The modules that cargo features build into the server.

use ferrokit_module::Module;

const BUNDLED: &[fn() -> Module] = &[
    #[cfg(feature = "json")]
    ferrokit_json::module,
    #[cfg(feature = "probabilistic")]
    ferrokit_probabilistic::module,
    #[cfg(feature = "search")]
    ferrokit_search::module,
    #[cfg(feature = "timeseries")]
    ferrokit_timeseries::module,
    #[cfg(feature = "vector-sets")]
    ferrokit_vector_sets::module,
];

/// Returns the bundled modules, and then those that a program has added. An added module replaces a
/// bundled one that has its name, or the name of one of its commands.
pub(crate) fn with_bundled(added: Vec<Module>) -> Vec<Module> {
    let is_kept = |bundled: &Module| !added.iter().any(|module| collide(module, bundled));
    let mut modules: Vec<Module> = BUNDLED.iter().map(|make| make()).filter(is_kept).collect();
    modules.extend(added);
    modules
}

fn collide(one: &Module, other: &Module) -> bool {
    let is_in_other = |name| other.commands.iter().any(|(command, _)| command.name == name);
    one.name == other.name || one.commands.iter().any(|(command, _)| is_in_other(command.name))
}
