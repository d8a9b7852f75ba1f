//! The rules that hold for every row of the table, and the values of the deduplication settings.

use super::*;

fn text(text: &str) -> Value {
    Value::Text(text.to_owned())
}

fn declare(arguments: &[(&str, Value)]) -> Result<QueueSettings, InvalidDeclaration> {
    let arguments: Vec<_> =
        arguments.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect();
    QueueSettings { durable: true, ..QueueSettings::default() }.with_arguments(&arguments)
}

fn samples(values: Values) -> Vec<Value> {
    match values {
        Values::Number(least, most, _) => [least.max(0), most].map(|it| Value::UInt64(it as u64)).into(),
        Values::Rate => vec![Value::Float64(0.5)],
        Values::Age => vec![text("7D")],
        Values::Text | Values::Name => vec![text("a")],
        Values::Names => vec![text("a"), Value::List(vec![text("a"), text("b")])],
        Values::Flag => vec![Value::Boolean(false), Value::Boolean(true)],
        Values::Word(words) => words.iter().copied().map(text).collect(),
    }
}

#[test]
fn each_policy_key_has_a_field_of_its_own_that_returns_the_given_value() {
    for setting in SETTINGS {
        assert!(setting.name.starts_with("x-") && setting.summary.ends_with('.'), "{}", setting.name);
        let Some(key) = setting.policy_key().filter(|key| *key != "discards") else { continue };
        for value in samples(setting.values) {
            let mut limits = Limits::default().with_keys([(key, &value)]);
            assert_eq!(setting.store_key(&value, &mut limits), Ok(!setting.is_derived()));
            assert_eq!(limits.keys().collect::<Vec<_>>(), [(key, value)]);
            setting.set(&mut limits, None);
            assert_eq!(limits, Limits::default(), "{key}");
        }
    }
}

#[test]
fn stored_values_are_converted_clamped_or_ignored() {
    for (key, stored, read) in [
        ("max-unacked", Value::Bytes(b" 5".to_vec()), Some(Value::UInt64(5))),
        ("max-unacked", Value::Int8(0), None),
        ("max-unacked", text("many"), None),
        ("cache-size", Value::Int64(i64::MAX), Some(Value::UInt64(deduplication::MOST_IDS))),
        ("message-deduplication", text("True"), Some(Value::Boolean(true))),
        ("message-deduplication", Value::Int8(1), Some(Value::Boolean(true))),
        ("requeue-position", Value::Bytes(b"tail".to_vec()), Some(text("tail"))),
    ] {
        let limits = Limits::default().with_keys([(key, &stored)]);
        assert_eq!(limits.keys().next().map(|(_, value)| value), read, "{key}: {stored:?}");
    }
}

#[test]
fn an_id_has_one_to_eight_headers() {
    const NAME: &str = "x-deduplication-header";
    let list = |length| Value::List(vec![text("a"); length]);
    let headers =
        |value| Some(declare(&[(NAME, value)]).ok()?.declared_limits().deduplication?.headers().count());
    let values = [text("a"), list(8), list(0), list(9), Value::List(vec![list(1)]), text(&"a".repeat(256))];
    assert_eq!(values.map(headers), [Some(1), Some(8), None, None, None, None]);
    assert!(DeduplicationSettings::default().headers().eq([deduplication::DEFAULT_HEADER]));
}

#[test]
fn the_scope_conflicts_with_every_window() {
    let scope = ("x-deduplication-scope", text("waiting"));
    let queue = declare(&[scope.clone(), ("x-message-deduplication", Value::Boolean(true))]).unwrap();
    assert!(queue.declared_limits().deduplication.unwrap().only_waiting());
    for window in ["x-deduplication-window", "x-cache-ttl", "x-cache-size"] {
        let error = declare(&[scope.clone(), (window, Value::Int8(5))]).unwrap_err();
        assert!(error.to_string().starts_with("x-deduplication-scope is invalid"), "{error}");
        let mut limits = queue.declared_limits().with_keys([(&window[2..], &Value::Int8(5))]);
        queue.resolve_conflicts(&mut limits);
        assert!(!limits.deduplication.unwrap().only_waiting());
    }
}

#[test]
fn a_stored_conflict_does_not_prevent_other_changes() {
    let mut queue = declare(&[("x-requeue-position", text("tail"))]).unwrap();
    queue.group_header = Some("group".to_owned());
    assert!(queue.with_changes(&[("x-max-length".to_owned(), Value::Int8(5))]).is_ok());
    assert!(queue.with_changes(&[("x-delayed-retry-min".to_owned(), Value::Int8(5))]).is_err());
}
