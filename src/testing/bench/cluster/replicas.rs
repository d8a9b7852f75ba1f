//! Checks that a queue is replicated before it is measured. A queue with fewer replicas would be faster.

use super::REPLICAS;
use crate::error::Error;
use crate::http::{self, Answer};
use crate::target::Target;
use serde_json::Value;
use std::time::{Duration, Instant};

/// How long a broker may take to report the members of a new queue.
const TIMEOUT: Duration = Duration::from_secs(15);

/// How long replicas may take to catch up.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(60);

/// Waits until a Fairlead reports that all replicas of all groups are online and have caught up.
pub async fn await_current_replicas(node: &Target) -> Result<(), Error> {
    let began = Instant::now();
    while let Some(port) = node.http
        && !are_current(&http::get_as_guest(port, "/api/cluster").await?)
    {
        if began.elapsed() > CATCH_UP_TIMEOUT {
            return Err(Error::TooLong {
                target: format!("the catch-up of {}", node.name),
                seconds: CATCH_UP_TIMEOUT.as_secs(),
            });
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}

fn are_current(answer: &Answer) -> bool {
    let status: Value = serde_json::from_str(&answer.body).unwrap_or_default();
    let is_current = |group: &Value| {
        group["replicas"].as_array().is_some_and(|all| all.iter().all(|it| it["current"] == true))
    };
    status["groups"].as_array().is_some_and(|groups| groups.iter().all(is_current))
}

/// Waits until the HTTP API on `port` lists three `members` for a queue. `target` names the broker in the error.
pub async fn check_members(target: &str, port: u16, queue: &str) -> Result<(), Error> {
    let began = Instant::now();
    loop {
        let answer = http::get_as_guest(port, &format!("/api/queues/%2F/{queue}")).await?;
        let Some(found) = shortfall(&answer) else { return Ok(()) };
        if began.elapsed() > TIMEOUT {
            return Err(Error::NotReplicated { target: target.to_owned(), queue: queue.to_owned(), found });
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Describes the response, unless it lists three members.
fn shortfall(answer: &Answer) -> Option<String> {
    if answer.status != 200 {
        return Some(format!("status {}", answer.status));
    }
    let queue: Value = serde_json::from_str(&answer.body).unwrap_or_default();
    match &queue["members"] {
        Value::Array(members) if members.len() == REPLICAS => None,
        members @ Value::Array(_) => Some(format!("the members {members}")),
        _ => Some("no `members`".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_three_members_are_accepted() {
        let check = |status, body: &str| shortfall(&Answer { status, body: body.to_owned() });
        assert_eq!(check(200, r#"{"members": ["a", "b", "c"]}"#), None);
        assert_eq!(check(200, r#"{"members": ["a"]}"#).unwrap(), r#"the members ["a"]"#);
        assert_eq!(check(200, "{}").unwrap(), "no `members`");
        assert_eq!(check(401, "").unwrap(), "status 401");
    }
}
