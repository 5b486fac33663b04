//! The files that an `include` names: a single one, or all that match a pattern such as
//! `/etc/redis/*.conf`.

use ferrokit_redis::glob;

fn is_pattern(name: &str) -> bool {
    name.contains(['*', '?', '['])
}

/// The files of that name, sorted. A name without a pattern is returned even if there is no such
/// file.
pub(super) fn files(path: &str) -> Vec<String> {
    if !is_pattern(path) {
        return vec![path.to_owned()];
    }
    let mut found = vec![if path.starts_with('/') { "/" } else { "" }.to_owned()];
    for name in path.split('/').filter(|name| !name.is_empty()) {
        found = found.iter().flat_map(|directory| entries(directory, name)).collect();
    }
    found.sort_unstable();
    found
}

/// The entries of a directory that match a name.
fn entries(directory: &str, name: &str) -> Vec<String> {
    let at = |name: &str| match directory {
        "" => name.to_owned(),
        _ if directory.ends_with('/') => format!("{directory}{name}"),
        _ => format!("{directory}/{name}"),
    };
    if !is_pattern(name) {
        let path = at(name);
        return if std::path::Path::new(&path).exists() { vec![path] } else { Vec::new() };
    }
    let listed = std::fs::read_dir(if directory.is_empty() { "." } else { directory });
    let names = listed.into_iter().flatten().flatten();
    let names = names.filter_map(|entry| entry.file_name().into_string().ok());
    // As in a shell, an asterisk does not match hidden files.
    let is_meant = |it: &String| {
        glob::matches(name.as_bytes(), it.as_bytes())
            && (!it.starts_with('.') || name.starts_with('.'))
    };
    names.filter(is_meant).map(|name| at(&name)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_stands_for_the_files_that_match_in_order() {
        let sources = concat!(env!("CARGO_MANIFEST_DIR"), "/src");
        let found = files(&format!("{sources}/configuration/settings/l*.rs"));
        assert_eq!(
            found,
            ["list", "load"].map(|name| format!("{sources}/configuration/settings/{name}.rs"))
        );
        let found = files(&format!("{sources}/configuration/sett[i]ngs//mod.r?"));
        assert_eq!(found, [format!("{sources}/configuration/settings/mod.rs")]);
        assert!(files("/nonexistent/*.conf").is_empty());
        assert_eq!(files("/nonexistent/a.conf"), ["/nonexistent/a.conf"]);
    }
}
