//! What an administrator changes over HTTP, across crashes, and what `fairlead ctl` needs a login for.

use crate::folder::Folder;
use crate::http::{Answer, Http};
use fairlead_tests::Broker;
use rustix::process::Signal;
use serde_json::Value;

const HOST: &str = "Host: localhost";
/// `guest:guest`, the administrator that there is at first.
const GUEST: &str = "Authorization: Basic Z3Vlc3Q6Z3Vlc3Q=";
/// `ann:secret-of-ann`.
const ANN: &str = "Authorization: Basic YW5uOnNlY3JldC1vZi1hbm4=";

fn ask(broker: &Broker, login: &str, request: &str, body: &str) -> Answer {
    Http::to(broker).ask(request, &[HOST, login], body)
}

/// The broker is killed, and another one starts on its folder.
fn crash(broker: &mut Broker, folder: &Folder) {
    broker.signal(Signal::KILL).unwrap();
    broker.wait().unwrap();
    *broker = Broker::start_on(&folder.0).expect("a broker");
}

#[test]
fn what_was_answered_is_there_after_a_crash_and_what_was_deleted_is_not() {
    let folder = Folder::new("administration");
    let mut broker = Broker::start_on(&folder.0).expect("a broker");
    let made = [
        ("/api/vhosts/v", r#"{"description":"of tests"}"#, "description"),
        ("/api/users/ann", r#"{"password":"secret-of-ann","tags":["administrator"]}"#, "tags"),
        ("/api/permissions/v/ann", r#"{"configure":"^a","write":".*","read":""}"#, "configure"),
        ("/api/policies/v/p", r#"{"pattern":"^q","definition":{"max-length":9}}"#, "definition"),
        ("/api/exchanges/v/x", r#"{"type":"topic","durable":true}"#, "type"),
        ("/api/queues/v/q", r#"{"durable":true,"arguments":{"x-max-length":7}}"#, "arguments"),
    ];
    for (address, body, _) in made {
        assert_eq!(ask(&broker, GUEST, &format!("PUT {address}"), body).status, 201, "{address}");
    }
    let bindings = "/api/bindings/v/e/x/q/q";
    assert_eq!(ask(&broker, GUEST, &format!("POST {bindings}"), r#"{"routing_key":"a.#"}"#).status, 201);
    crash(&mut broker, &folder);

    let read = |broker: &Broker, address: &str| {
        let answer = ask(broker, ANN, &format!("GET {address}"), "");
        serde_json::from_str::<Value>(&answer.body).unwrap_or_else(|_| panic!("{address}: {answer:?}"))
    };
    for (address, body, field) in made {
        let given: Value = serde_json::from_str(body).unwrap();
        assert_eq!(read(&broker, address)[field], given[field], "{address}");
    }
    assert_eq!(read(&broker, bindings)[0]["routing_key"], "a.#");
    assert_eq!(read(&broker, "/api/queues/v/q")["policy"], "p");

    for address in ["/api/users/guest", "/api/vhosts/v"] {
        assert_eq!(ask(&broker, ANN, &format!("DELETE {address}"), "").status, 204, "{address}");
    }
    crash(&mut broker, &folder);
    assert_eq!(ask(&broker, GUEST, "GET /api/whoami", "").status, 401, "the guest is made once");
    assert_eq!(read(&broker, "/api/queues"), Value::Array(Vec::new()));
    assert_eq!(read(&broker, "/api/permissions"), Value::Array(Vec::new()));
    assert_eq!(ask(&broker, ANN, "GET /api/vhosts/v", "").status, 404);
}

#[test]
fn ctl_logs_in_where_the_machine_itself_is_not_trusted() {
    let broker = Broker::start_with("management: {trust_loopback: false}").expect("a broker");
    let run = |arguments: &[&str]| {
        let output = broker.ctl(&[&["list", "vhosts", "--json"], arguments].concat()).unwrap();
        (output.status.code(), String::from_utf8(output.stderr).unwrap())
    };
    let (code, told) = run(&[]);
    assert!(code == Some(1) && told.contains("because management.trust_loopback is false"), "{told}");
    let (code, told) = run(&["--user", "guest:wrong"]);
    assert!(code == Some(1) && told.contains("wrong user name or password"), "{told}");
    assert_eq!(run(&["--user", "guest:guest"]), (Some(0), String::new()));
}

#[test]
fn the_log_says_once_that_quorum_queues_have_one_replica() {
    let broker = Broker::start().expect("a broker");
    for queue in ["first", "second"] {
        let quorum = r#"{"durable":true,"arguments":{"x-queue-type":"quorum"}}"#;
        assert_eq!(ask(&broker, GUEST, &format!("PUT /api/queues/%2F/{queue}"), quorum).status, 201);
    }
    assert_eq!(broker.log().matches("a quorum queue has one replica").count(), 1, "{}", broker.log());
}
