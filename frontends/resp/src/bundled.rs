//! The modules that cargo features build into the server.

use ferrokit_module::Module;

const BUNDLED: &[fn() -> Module] = &[
    #[cfg(feature = "graph")]
    ferrokit_graph::module,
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
    let mut modules: Vec<Module> = bundled_beside(&added).iter().map(|make| make()).collect();
    modules.extend(added);
    modules
}

/// The functions that make those bundled modules.
pub(crate) fn bundled_beside(added: &[Module]) -> Vec<fn() -> Module> {
    let is_kept = |make: &fn() -> Module| !added.iter().any(|module| collide(module, &make()));
    BUNDLED.iter().copied().filter(is_kept).collect()
}

fn collide(one: &Module, other: &Module) -> bool {
    let is_in_other = |name| other.commands.iter().any(|(command, _)| command.name == name);
    one.name == other.name || one.commands.iter().any(|(command, _)| is_in_other(command.name))
}
