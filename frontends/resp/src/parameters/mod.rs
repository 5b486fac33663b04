//! The parameters of those parts that do not know the core. Every build takes them.

mod modules;
#[cfg(test)]
mod reference;
pub(crate) mod studio;
#[cfg(test)]
mod tests;
