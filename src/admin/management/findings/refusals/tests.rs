//! Series of refusals, on invented log lines.

use super::{ClientError, Code, Refusals};

const MISSING: &str = "NOT_FOUND - no exchange 'events' in vhost '/'";

/// The findings after ten minutes with the error every `interval` seconds. Only the exchange `events` is missing.
fn found(text: &str, interval: u64) -> Vec<(Code, String)> {
    let mut refusals = Refusals::default();
    let errors = [ClientError { user: "ann".to_owned(), vhost: "/".to_owned(), text: text.to_owned() }];
    for second in (0..=600_u64).step_by(5) {
        let count = usize::from(second.is_multiple_of(interval));
        refusals.add(second * 1000, &errors[..count], |_, name| name == "events");
        assert!(second >= 60 || refusals.describe("node").is_empty());
    }
    let symptoms = refusals.describe("node");
    refusals.add(700_000, &[], |_, _| true);
    assert!(refusals.describe("node").is_empty(), "the errors have ended");
    symptoms.iter().map(|it| (it.key().1, it.key().0.name.to_string())).collect()
}

#[test]
fn publishers_that_keep_failing_are_reported_with_their_exchange() {
    for (text, interval, exchange) in [
        (MISSING, 5, "events"),
        ("ACCESS_REFUSED - cannot publish to internal exchange 'inner' in vhost '/'", 5, "inner"),
        ("write access to exchange 'amq.default' is refused", 60, ""),
        ("write access to topic 'a.b' in exchange 'amq.topic' is refused", 5, "amq.topic"),
    ] {
        assert_eq!(found(text, interval), [(Code::PublishesRefused, exchange.to_owned())]);
    }
}

#[test]
fn failed_preconditions_are_reported_if_they_stop_a_publisher() {
    let failed = |text: &str, interval| found(&format!("PRECONDITION_FAILED - {text}"), interval);
    for kind in ["queue", "exchange"] {
        let text = format!("inequivalent arg 'durable' for {kind} 'jobs' in vhost '/': received 'true'");
        assert_eq!(failed(&text, 5), [(Code::PublishesRefused, "jobs".to_owned())]);
        assert_eq!(failed(&text, 60), []);
    }
    assert_eq!(failed("invalid expiration 'abc'", 60), [(Code::PublishesRefused, "node".to_owned())]);
    assert_eq!(failed("unknown delivery tag 1", 5), []);
}

#[test]
fn passive_declarations_are_not_reported() {
    assert_eq!(found(MISSING, 60), []);
    assert_eq!(found("NOT_FOUND - no queue 'events' in vhost '/'", 5), []);
    assert_eq!(found("NOT_FOUND - no exchange 'declared afterwards' in vhost '/'", 5), []);
}

#[test]
fn a_user_at_its_connection_limit_is_reported_unless_the_limit_is_zero() {
    let reached = |limit: u64| found(&format!("the limit of {limit} connections per user is reached"), 5);
    assert_eq!(reached(1), [(Code::QuotaReached, "node".to_owned())]);
    assert_eq!(reached(0), []);
}
