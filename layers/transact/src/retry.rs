//! [`Transact`]: a store that runs a closure in a transaction until it commits.

use std::time::Duration;

use ferrokit_engine::Env;

use crate::txn::{Txn, TxnError};

/// How often a transaction is run, and how long it pauses in between.
///
/// The first retries follow at once, because the winner of a conflict has already committed. Later
/// pauses are random up to a bound that doubles each time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct RetryPolicy {
    /// Retries before the last error is returned. The default is 100.
    pub retries: u32,
    /// Retries without a pause. The default is 2.
    pub immediate_retries: u32,
    /// The bound of the first pause. The default is 1 ms.
    pub first_pause: Duration,
    /// The largest bound. The default is 500 ms.
    pub longest_pause: Duration,
}

impl Default for RetryPolicy {
    fn default() -> Self {
        Self {
            retries: 100,
            immediate_retries: 2,
            first_pause: Duration::from_millis(1),
            longest_pause: Duration::from_millis(500),
        }
    }
}

impl RetryPolicy {
    /// The pause before retry number `retry`, counted from 0, for a uniformly `random` number.
    /// `None` if there is no such retry.
    pub fn pause(&self, retry: u32, random: u64) -> Option<Duration> {
        let bound = retry.checked_sub(self.immediate_retries).map_or(Duration::ZERO, |doublings| {
            self.first_pause.saturating_mul(2_u32.saturating_pow(doublings)).min(self.longest_pause)
        });
        (retry < self.retries).then(|| bound / 1024 * (random % 1024) as u32)
    }
}

/// A store with transactions.
pub trait Transact: Clone + Send + Sync + 'static {
    /// The error of its transactions.
    type Error: TxnError;
    /// Its transactions.
    type Txn: Txn<Error = Self::Error>;

    /// Begins a transaction that the caller commits.
    fn begin(&self) -> impl Future<Output = Result<Self::Txn, Self::Error>> + Send;

    /// The policy of [`transact`](Self::transact), and the timer and randomness for its pauses.
    fn retry_policy(&self) -> (RetryPolicy, &Env);

    /// Runs `body` in a transaction and commits it. After a retryable error it runs `body` again in
    /// a new transaction, so `body` should have no other effects. Any other error rolls back.
    /// `body` must not commit. If an operation of the transaction has returned a retryable error,
    /// `body` runs again whatever it returns.
    fn transact<T: Send, F>(
        &self,
        mut body: impl FnMut(Self::Txn) -> F + Send,
    ) -> impl Future<Output = Result<T, Self::Error>> + Send
    where
        F: Future<Output = Result<T, Self::Error>> + Send,
    {
        let outcome = self.try_transact(move |txn| {
            let outcome = body(txn);
            async { outcome.await.map(Ok::<T, std::convert::Infallible>) }
        });
        async { outcome.await.map(|Ok(value)| value) }
    }

    /// Like [`transact`](Self::transact), for a body that returns the application's error type.
    fn transact_with_error<T: Send, E: From<Self::Error> + Send, F>(
        &self,
        mut body: impl FnMut(Self::Txn) -> F + Send,
    ) -> impl Future<Output = Result<T, E>> + Send
    where
        F: Future<Output = Result<T, E>> + Send,
    {
        let outcome = self.try_transact(move |txn| {
            let outcome = body(txn);
            async { Ok(outcome.await) }
        });
        async { outcome.await? }
    }

    /// Like [`transact`](Self::transact), for a body with errors of its own. If it returns
    /// `Ok(Err(_))`, the transaction is rolled back, and that is the result.
    fn try_transact<T: Send, E: Send, F>(
        &self,
        mut body: impl FnMut(Self::Txn) -> F + Send,
    ) -> impl Future<Output = Result<Result<T, E>, Self::Error>> + Send
    where
        F: Future<Output = Result<Result<T, E>, Self::Error>> + Send,
    {
        async move {
            let (policy, env) = self.retry_policy();
            let mut retry = 0;
            loop {
                let attempt = async {
                    let txn = self.begin().await?;
                    let outcome = body(txn.clone()).await;
                    let outcome = txn.retryable_failure().map_or(outcome, Err)?;
                    if outcome.is_ok() {
                        txn.commit().await?;
                    }
                    Ok::<_, Self::Error>(outcome)
                };
                let pause = match attempt.await {
                    Err(error) if error.is_retryable() => {
                        let pause = policy.pause(retry, env.random.next_u64());
                        pause.ok_or_else(|| error.after_attempts(retry.saturating_add(1)))?
                    }
                    outcome => return outcome,
                };
                if !pause.is_zero() {
                    env.timer.sleep(pause).await;
                }
                retry += 1;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_are_random_below_a_bound_that_doubles() {
        let micros =
            |retry, random| RetryPolicy::default().pause(retry, random).map(|it| it.as_micros());
        let halves = [0, 1, 2, 3, 99, 100].map(|retry| micros(retry, 512));
        assert_eq!(halves, [Some(0), Some(0), Some(499), Some(999), Some(249_999), None]);
        assert_eq!(micros(99, 1), Some(488));
    }
}
