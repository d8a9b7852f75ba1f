//! The measured period of the scenarios that count arriving messages.

use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How much longer a period without a message lasts, before the target counts as silent.
const MAX_EXTENSION: Duration = Duration::from_secs(30);
const CHECK_EVERY: Duration = Duration::from_millis(10);

/// Waits for `duration`, and then until a message has arrived. A slow target can need longer for one batch than a short
/// period lasts, so callers must divide by the time that has really passed.
pub async fn pass(duration: Duration, has_arrived: impl Fn() -> bool) {
    sleep(duration).await;
    let first = async {
        while !has_arrived() {
            sleep(CHECK_EVERY).await;
        }
    };
    timeout(MAX_EXTENSION, first).await.ok();
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    #[tokio::test]
    async fn an_empty_period_lasts_until_the_first_message() {
        let checks = Cell::new(0);
        pass(Duration::ZERO, || checks.replace(checks.get() + 1) == 2).await;
        assert_eq!(checks.get(), 3);
    }
}
