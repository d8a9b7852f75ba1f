//! Bindings that last as long as the session that created them.

use super::steps::codes;
use super::test_client::{SESSION, TestClient};
use crate::codec::Map;
use crate::spec::exchange::{Bind, Declare, Unbind};
use crate::spec::session::{Detach, Detached};
use crate::translate::declared::exchange_settings;
use crate::translate::map_content;
use fairlead_kernel::Value;
use fairlead_kernel::session::{Reply, Request, SessionEnd};

/// Binds a queue to a direct exchange with this scope. No such binding exists before.
fn bind(client: &mut TestClient, key: &str, scope: &str) {
    bind_once_more(client, key, scope, true);
}

fn bind_once_more(client: &mut TestClient, key: &str, scope: &str, created: bool) {
    let declared = Declare { type_: Some("direct"), ..Declare::default() };
    let settings = exchange_settings(&declared).expect("they are right");
    let there = Reply::ExchangeDescribed(Some(Box::new(settings)));
    client.script = vec![Ok(Reply::Done), Ok(there), Ok(Reply::Bound { created })];
    let content = map_content(&[("x-scope".to_owned(), Value::Text(scope.to_owned()))]);
    let arguments = Some(Map::from_content(&content));
    client.command(1, &Bind { queue: Some("q"), exchange: Some("e"), binding_key: Some(key), arguments });
}

fn unbind(key: &str) -> Request {
    Request::UnbindKey { source: "e".to_owned(), queue: "q".to_owned(), key: key.to_owned() }
}

#[test]
fn scoped_objects_are_deleted_before_their_session_ends() {
    let mut client = TestClient::open();
    for (key, scope) in [("a", "session"), ("b", "session"), ("c", "other")] {
        bind(&mut client, key, scope);
    }
    let (queue, exchange, binding_key) = (Some("q"), Some("e"), Some("b"));
    client.command(1, &Unbind { queue, exchange, binding_key });
    client.requests.clear();
    client.sent();
    client.control(1, &Detach { name: Some(b"s") });
    let close = Request::CloseSession { end: SessionEnd::InOrder, unsettled: Vec::new() };
    assert_eq!(client.requests, [unbind("a"), close]);
    assert_eq!(codes(&client.sent()), [Detached::CODE]);
}

#[test]
fn scoped_objects_are_deleted_when_the_connection_is_lost() {
    let mut client = TestClient::open();
    bind(&mut client, "a", "session");
    assert_eq!(client.connection.take_scoped(), [(SESSION, unbind("a"))]);
    assert_eq!(client.connection.take_scoped(), []);
}

#[test]
fn objects_that_existed_before_are_not_deleted() {
    let mut client = TestClient::open();
    bind_once_more(&mut client, "a", "session", false);
    assert_eq!(client.connection.take_scoped(), []);
}
