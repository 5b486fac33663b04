//! Divides `memory-budget` among the engine and the parameters that limit memory.
//!
//! Only defaults follow the budget. A size that was given stays as it is.

use ferrokit_engine::{EngineUrl, Result};
use ferrokit_service::memory::MemoryLimit;
use ferrokit_storage::Host;

use super::{Settings, rows};

/// The engine gets one part in so many.
const ENGINE_PARTS: u64 = 2;
/// What the program needs at any budget, for its threads and the buffers of its jobs.
const PROGRAM_BYTES: u64 = 48 << 20;
/// Files that were written with any default sizes open with this much memory.
const ADOPTING_BYTES_MIN: u64 = 32 << 20;
/// What is bounded without a parameter of its own gets one part in so many.
const SMALL_PARTS: u64 = 16;
/// A tool may run beside a server, within the same limit.
const TOOL_PARTS: u64 = 16;

impl Settings {
    /// `None` for a server within another program, unless that has set a budget.
    pub fn budget_bytes(&self) -> Option<u64> {
        Some(self.memory_budget.get()).filter(|bytes| *bytes != 0)
    }

    /// The most bytes of the scripts, of the libraries, of the tracked keys, and of the changes that
    /// feeds take at once.
    pub(crate) fn small_part_of_budget(&self) -> usize {
        let bytes = self.budget_bytes().and_then(|bytes| usize::try_from(bytes / SMALL_PARTS).ok());
        bytes.unwrap_or(usize::MAX)
    }

    /// Makes all memory of the process the budget, unless one was given. A program that is only a
    /// server calls this.
    pub(crate) fn take_memory_of_process(&self) -> Result<()> {
        let Some(MemoryLimit { bytes, origin, .. }) = MemoryLimit::of_process() else {
            return Ok(());
        };
        match self.budget_bytes() {
            None => self.resolve("memory-budget", &bytes.to_string())?,
            Some(budget) if budget > bytes => {
                let limit = bytes;
                tracing::warn!(budget, limit, "memory-budget is more than {origin} allows");
            }
            Some(_) => {}
        }
        Ok(())
    }

    /// Gives each parameter its share, and warns if the sizes that were given do not fit.
    pub(crate) fn divide_budget(&self, host: &Host) -> Result<()> {
        let Some(budget) = self.budget_bytes() else { return Ok(()) };
        let engine_bytes = ferrokit_engines::memory_of(&self.engine_to_open(host)?)?.unwrap_or(0);
        let mut needed = engine_bytes.saturating_add(PROGRAM_BYTES);
        let mut sizes = vec!["the program", "the engine's memory"];
        for row in rows() {
            let Some(value) = (row.value)(self).as_share_of_budget() else { continue };
            if value.is_given() {
                needed = needed.saturating_add(value.get());
                sizes.push(row.name);
            } else {
                self.resolve(row.name, &value.share_of(budget).to_string())?;
            }
        }
        if needed > budget {
            let sizes = sizes.join(", ");
            tracing::warn!(sizes, needed, budget, "the server may be killed for lack of memory");
        }
        Ok(())
    }

    /// The budget, unless requests have a limit that was given.
    pub(crate) fn budget_of_requests(&self) -> Option<u64> {
        let row = super::row(b"request-max-memory")?;
        self.budget_bytes().filter(|_| self.replaced_value(row).is_some())
    }

    /// The URL of the engine, with its share of the budget.
    ///
    /// # Errors
    /// `InvalidArgument` for an invalid URL.
    pub fn engine_to_open(&self, host: &Host) -> Result<EngineUrl> {
        self.engine_with_part(host, ENGINE_PARTS, 0)
    }

    /// The URL of the engine for files that are yet to come from another server, or from an archive.
    ///
    /// # Errors
    /// `InvalidArgument` for an invalid URL.
    pub fn engine_to_adopt(&self, host: &Host) -> Result<EngineUrl> {
        self.engine_with_part(host, ENGINE_PARTS, ADOPTING_BYTES_MIN)
    }

    /// The URL of the engine for a tool that reads the store once.
    ///
    /// # Errors
    /// `InvalidArgument` for an invalid URL.
    pub fn engine_to_read(&self, host: &Host) -> Result<EngineUrl> {
        self.engine_with_part(host, TOOL_PARTS, 0)
    }

    fn engine_with_part(&self, host: &Host, parts: u64, least_bytes: u64) -> Result<EngineUrl> {
        let url = ferrokit_engines::parse_url(host, &self.engine_url())?;
        let Some(budget) = self.budget_bytes() else { return Ok(url) };
        let bytes = (budget / parts).min(budget.saturating_sub(PROGRAM_BYTES));
        let url = ferrokit_engines::with_default_memory(host, url, bytes.max(least_bytes))?;
        ferrokit_engines::with_page_cache_within(url, budget)
    }

    /// The URL of a copy of the store in `directory`, which is opened beside the engine.
    ///
    /// # Errors
    /// `InvalidArgument` for an invalid URL.
    pub fn copy_to_open(&self, host: &Host, directory: &str) -> Result<EngineUrl> {
        ferrokit_engines::url_of_copy(host, self.engine_to_open(host)?, directory)
    }
}
