//! [`Function`], and the custom section that declares flags and descriptions.

use crate::InvalidModule;

/// Has lines of the form `name:flag,flag:description`.
pub(crate) const SECTION: &str = "ferrokit.functions";

/// A function that a module exports. The host gives the name and the flags their meaning.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Function {
    /// The name of the export.
    pub name: String,
    /// Such as `no-writes`.
    pub flags: Vec<String>,
    /// A line for people.
    pub description: Option<String>,
}

/// The functions with these sorted names, as the sections declare them.
pub(crate) fn read(names: &[&str], sections: &[&[u8]]) -> Result<Vec<Function>, InvalidModule> {
    let invalid = |why: &str| InvalidModule(format!("the section {SECTION} {why}"));
    let named = |name: &&str| Function { name: (*name).to_owned(), ..Function::default() };
    let mut functions: Vec<Function> = names.iter().map(named).collect();
    let mut is_declared = vec![false; names.len()];
    for section in sections {
        for line in str::from_utf8(section).map_err(|_| invalid("is not UTF-8"))?.lines() {
            let (name, rest) = line.split_once(':').unwrap_or((line, ""));
            let (flags, description) = rest.split_once(':').unwrap_or((rest, ""));
            let Ok(index) = names.binary_search(&name) else {
                return Err(invalid(&format!("names '{name:.100}', which is not exported")));
            };
            if std::mem::replace(&mut is_declared[index], true) {
                return Err(invalid(&format!("names '{name:.100}' twice")));
            }
            let function = &mut functions[index];
            function.flags = flags.split_terminator(',').map(str::to_owned).collect();
            function.description = (!description.is_empty()).then(|| description.to_owned());
        }
    }
    Ok(functions)
}
