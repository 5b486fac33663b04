//! [`EngineTemplate`]: the URL of an engine, with a placeholder for the run's directory.

use ferrokit_engine::{Durability, EngineUrl, Error, ErrorKind, Result};
use ferrokit_storage::Host;

/// An engine's URL before and after the directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct EngineTemplate {
    scheme: String,
    query: String,
    has_directory: bool,
}

impl EngineTemplate {
    /// Finds a URL with which the engine gives `durability`, by opening the engine. It uses memory
    /// alone if that suffices and the engine can do it, and a directory otherwise. `scratch` is a
    /// directory that does not exist before or afterwards.
    ///
    /// # Errors
    /// `InvalidArgument` for an invalid URL, or one with a path; `Unsupported` if the engine lacks
    /// the durability; the engine's errors.
    pub(super) fn find(
        host: &Host,
        url: &str,
        durability: Durability,
        scratch: &str,
    ) -> Result<Self> {
        let url = if url.contains(':') { url.to_owned() } else { format!("{url}:") };
        if !EngineUrl::parse(&url)?.path().is_empty() {
            return Err(Error::invalid(
                "bench.server",
                format!("\"{url}\" names a path, but every run gets a fresh directory"),
            ));
        }
        let (scheme, query) = url.split_once(':').unwrap_or((&url, ""));
        let places = if durability == Durability::Memory { [false, true] } else { [true, false] };
        let mut refusal = None;
        for has_directory in places {
            let scheme = scheme.to_owned();
            let query = query.to_owned();
            let template = Self { scheme, query, has_directory };
            match strongest_durability(host, &template.url(scratch), scratch) {
                Ok(strongest) if strongest >= durability => return Ok(template),
                Ok(strongest) => {
                    let message = format!("{url} gives at most {strongest:?}");
                    refusal = Some(Error::unsupported("bench.server", message));
                }
                // The engine does not accept a directory.
                Err(error)
                    if matches!(
                        error.kind(),
                        ErrorKind::InvalidArgument | ErrorKind::NotFound | ErrorKind::Unsupported
                    ) =>
                {
                    refusal = refusal.or(Some(error));
                }
                Err(error) => return Err(error),
            }
        }
        Err(refusal.unwrap_or_else(|| Error::invalid("bench.server", "no place for an engine")))
    }

    /// Adds the option `memory`, unless the URL has it.
    ///
    /// # Errors
    /// `Unsupported` if the engine has no directory for the rest of its data.
    pub(super) fn limit_memory(&mut self, bytes: u64) -> Result<()> {
        if !self.has_directory {
            return Err(Error::unsupported("bench.server", "it keeps all data in memory"));
        }
        if !self.query.split(['?', '&']).any(|option| option.starts_with("memory=")) {
            let separator = if self.query.is_empty() { '?' } else { '&' };
            self.query += &format!("{separator}memory={bytes}");
        }
        Ok(())
    }

    /// The URL, in a directory.
    pub(super) fn url(&self, directory: &str) -> String {
        let path = if self.has_directory { directory } else { "" };
        let path = path.replace('%', "%25").replace('?', "%3F");
        format!("{}:{path}{}", self.scheme, self.query)
    }
}

fn strongest_durability(host: &Host, url: &str, scratch: &str) -> Result<Durability> {
    let opened = ferrokit_engines::open(host, url).and_then(|engine| {
        let strongest = engine.capabilities().strongest_durability;
        host.wait(engine.close())?;
        Ok(strongest)
    });
    host.fs.remove_dir_all(scratch)?;
    opened
}

#[cfg(test)]
mod tests {
    use ferrokit_storage::IoBackend;

    use super::*;

    fn find(url: &str, durability: Durability) -> Result<EngineTemplate> {
        let host = Host::system(IoBackend::Threads).unwrap();
        let scratch =
            std::env::temp_dir().join(format!("ferrokit-bench-engine-{}", std::process::id()));
        let scratch = format!("{}-{durability:?}", scratch.display());
        let found = EngineTemplate::find(&host, url, durability, &scratch);
        assert!(!std::path::Path::new(&scratch).exists());
        found
    }

    #[test]
    fn a_durable_engine_gets_a_directory_and_one_of_memory_none() {
        let lsm = find("lsm:?memtable=8MiB", Durability::Synced).unwrap();
        assert_eq!(lsm.url("/tmp/a?b%c"), "lsm:/tmp/a%3Fb%25c?memtable=8MiB");
        let memory = find("memory", Durability::Memory).unwrap();
        assert_eq!(memory.url("/tmp/x"), "memory:");
    }

    #[test]
    fn an_unsupported_durability_is_not_promised() {
        let kind = |url, durability| find(url, durability).unwrap_err().kind();
        assert_eq!(kind("memory", Durability::Os), ErrorKind::Unsupported);
        assert_eq!(kind("memory:/tmp/x", Durability::Memory), ErrorKind::InvalidArgument);
        assert_eq!(kind("nosuch", Durability::Memory), ErrorKind::InvalidArgument);
        assert_eq!(kind("lsm:?nosuch=1", Durability::Os), ErrorKind::InvalidArgument);
    }
}
