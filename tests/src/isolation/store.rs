//! [`Store`]: the blocking transactions that the workloads use.

/// The result of a step before the commit. After an error the transaction is dropped.
pub type StepResult<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// How a transaction ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// It took effect.
    Committed,
    /// It certainly had no effect.
    Aborted,
    /// It may have taken effect, or may still do so. The text is the error.
    Unknown(String),
}

/// A store with optimistic transactions. A thread keeps several open, so a step must not wait for
/// another open transaction.
pub trait Store: Sync {
    /// Begins a transaction.
    fn begin(&self) -> StepResult<Box<dyn StoreTxn + '_>>;
}

/// A transaction of a [`Store`]. Dropping it rolls it back.
pub trait StoreTxn {
    /// The value of a key.
    fn get(&mut self, key: &[u8]) -> StepResult<Option<Vec<u8>>>;

    /// Stores a value.
    fn put(&mut self, key: &[u8], value: &[u8]) -> StepResult<()>;

    /// Appends to a value. A store with an atomic append should use it: unlike a put, it leaves a
    /// trace whenever a commit is applied twice.
    fn append(&mut self, key: &[u8], suffix: &[u8]) -> StepResult<()> {
        let mut value = self.get(key)?.unwrap_or_default();
        value.extend_from_slice(suffix);
        self.put(key, &value)
    }

    /// Commits.
    fn commit(self: Box<Self>) -> Outcome;
}
