//! The handshake: protocol header, capabilities, login and limits.

use super::check;
use super::test_client::{LOCAL_PEER, TestClient};
use crate::codec::protocol_header::{PROTOCOL_HEADER, Recognised, recognise};
use crate::codec::{Table, Value};
use crate::connection::{ConnectionConfig, Peer, SaslMechanism};
use crate::spec::{access, connection};
use fairlead_adapter::Adapter;
use fairlead_kernel::refusal::{Bound, Refusal};
use fairlead_kernel::session::{Mechanism, Request};

#[test]
fn headers_of_all_0_9_1_clients_are_accepted_and_answered_with_start() {
    for header in [
        *b"AMQP\x00\x00\x09\x01",
        *b"AMQP\x01\x01\x00\x09",
        *b"AMQP\x01\x01\x08\x00",
        *b"AMQP\x01\x01\x09\x01",
    ] {
        assert_eq!(recognise(&header), Recognised::Accepted, "{header:?}");
    }
    for other in [&b"GET / HTTP/1.1"[..], b"AMQP\x00\x00\x09\x00", b"AMQP\x00\x01\x00\x00", b"\0"] {
        assert_eq!(recognise(other), Recognised::Refused, "{other:?}");
    }
    assert_eq!(PROTOCOL_HEADER, *b"AMQP\x00\x00\x09\x01");
    let received = TestClient::local().received();
    assert_eq!(received.len(), 1);
    assert!(received[0].starts_with("0 connection.start version_major: 0, version_minor: 9"), "{received:?}");
}

#[test]
fn server_properties_name_our_capabilities() {
    let mut client = TestClient::local();
    let bytes = client.received_bytes();
    let connection::Start { server_properties, mechanisms, locales, .. } =
        connection::Start::decode(&bytes[11..bytes.len() - 1]).unwrap();
    let capabilities = server_properties.get("capabilities").and_then(|field| field.as_table()).unwrap();
    let names: Vec<&str> = capabilities.iter().map(|(name, _)| name).collect();
    assert_eq!(
        names,
        [
            "publisher_confirms",
            "exchange_exchange_bindings",
            "basic.nack",
            "consumer_cancel_notify",
            "connection.blocked",
            "consumer_priorities",
            "authentication_failure_close",
            "per_consumer_qos",
            "direct_reply_to",
        ]
    );
    assert!(capabilities.iter().all(|(_, value)| value == Value::Boolean(true)));
    assert_eq!(server_properties.get("product"), Some(Value::LongString(b"Fairlead")));
    assert_eq!((mechanisms, locales), (&b"PLAIN"[..], &b"en_US"[..]));
}

#[test]
fn a_refused_login_is_answered_if_the_client_can_read_that() {
    let mut client = TestClient::local();
    client.received();
    client.refuse(Refusal::LoginRefused);
    client.start_ok(&["authentication_failure_close"]);
    assert_eq!(
        client.received(),
        [
            "0 connection.close 403 ACCESS_REFUSED - Login was refused using authentication mechanism PLAIN. For \
          details see the broker logfile. (0,0)"
        ]
    );
    client.send(0, &connection::CloseOk);
    assert!(client.connection.is_closed());
}

#[test]
fn a_refused_login_gets_no_answer_from_others() {
    let mut client = TestClient::local();
    client.received();
    client.refuse(Refusal::LoginRefused);
    client.start_ok(&[]);
    client.wait(2900);
    assert!(!client.connection.is_closed());
    client.wait(100);
    assert!(client.connection.is_closed());
    assert_eq!(client.received(), [""; 0]);
}

#[test]
fn an_unknown_virtual_host_is_refused() {
    let mut client = TestClient::local();
    client.start_ok(&[]);
    client.send(0, &connection::TuneOk { channel_max: 2047, frame_max: 131_072, heartbeat: 0 });
    client.received();
    client.refuse(Refusal::NoVirtualHost("nowhere".to_owned()));
    client.send(0, &connection::Open { virtual_host: "nowhere" });
    assert_eq!(client.received(), ["0 connection.close 530 NOT_ALLOWED - vhost nowhere not found (10,40)"]);
}

#[test]
fn a_refused_open_is_answered_with_the_reason() {
    let check = |refusal: Refusal, expect: &str| {
        let mut client = TestClient::local();
        client.start_ok(&[]);
        client.send(0, &connection::TuneOk { channel_max: 2047, frame_max: 131_072, heartbeat: 0 });
        client.received();
        client.refuse(refusal);
        client.send(0, &connection::Open { virtual_host: "v" });
        assert_eq!(client.received(), [format!("0 connection.close {expect} (10,40)")]);
    };
    check(Refusal::LoginRefused, "530 NOT_ALLOWED - access to vhost 'v' refused for user 'guest'");
    check(
        Refusal::TooMany { bound: Bound::Connections, limit: 5 },
        "530 NOT_ALLOWED - connection refused: connection limit (5) is reached",
    );
    check(
        Refusal::TooMany { bound: Bound::UserConnections, limit: 2 },
        "530 NOT_ALLOWED - connection refused for user 'guest': user connection limit (2) is reached",
    );
    check(
        Refusal::ShuttingDown,
        "320 CONNECTION_FORCED - broker forced connection closure with reason 'shutdown'",
    );
}

#[test]
fn each_mechanism_reads_its_own_form_of_response() {
    let config = || ConnectionConfig {
        mechanisms: vec![SaslMechanism::Plain, SaslMechanism::AmqPlain, SaslMechanism::Anonymous],
        ..ConnectionConfig::default()
    };
    let far = Peer { loopback: false, ..LOCAL_PEER };
    let login = |peer: Peer, mechanism: &str, response: &[u8]| {
        let mut client = TestClient::new(config(), peer);
        client.received();
        client.send(
            0,
            &connection::StartOk { client_properties: Table::EMPTY, mechanism, response, locale: "" },
        );
        (client.requests(), client.received())
    };
    let plain = |user: &str, secret: &[u8]| {
        vec![Request::Authenticate {
            mechanism: Mechanism::Plain,
            user: user.to_owned(),
            secret: secret.to_vec(),
            vhost: None,
        }]
    };
    assert_eq!(login(LOCAL_PEER, "PLAIN", b"ignored\0me\0secret").0, plain("me", b"secret"));
    let fields = super::test_client::table(|table| {
        table.put_str("LOGIN", "me").put_str("PASSWORD", "pw");
    });
    assert_eq!(login(LOCAL_PEER, "AMQPLAIN", &fields).0, plain("me", b"pw"));
    let anonymous = login(far, "ANONYMOUS", b"").0;
    assert!(matches!(&anonymous[..], [Request::Authenticate { mechanism: Mechanism::Anonymous, .. }]));
    assert_eq!(
        login(far, "PLAIN", b"\0me\0secret").1,
        ["0 connection.close 503 COMMAND_INVALID - unknown authentication mechanism 'PLAIN' (10,11)"]
    );
    for response in [&b""[..], b"me", b"\0me", b"\0me\0a\0b", b"\0\xff\0a"] {
        assert_eq!(
            login(LOCAL_PEER, "PLAIN", response),
            (
                vec![],
                vec![
                    "0 connection.close 502 SYNTAX_ERROR - invalid response for authentication mechanism PLAIN \
                     (10,11)"
                        .to_owned()
                ]
            )
        );
    }
}

#[test]
fn a_tune_ok_beyond_our_limits_is_refused() {
    let tuned = |channel_max, frame_max, heartbeat| {
        let mut client = TestClient::local();
        client.received();
        client.start_ok(&[]);
        assert_eq!(
            client.received(),
            ["0 connection.tune channel_max: 2047, frame_max: 131072, heartbeat: 60"]
        );
        client.send(0, &connection::TuneOk { channel_max, frame_max, heartbeat });
        client.send(0, &connection::Open { virtual_host: "/" });
        client.received()
    };
    let ok = ["0 connection.open-ok"];
    assert_eq!(tuned(2047, 131_072, 60), ok);
    assert_eq!(tuned(1, 4096, 0), ok, "old clients' frame-max");
    assert_eq!(tuned(100, 131_072, 600), ok, "the client's heartbeat wins");
    let refused =
        |text: &str| vec![format!("0 connection.close 530 NOT_ALLOWED - negotiated {text} (10,31)")];
    assert_eq!(
        tuned(0, 131_072, 60),
        refused("channel_max = 0 (no limit) is higher than the maximum allowed value (2047)")
    );
    assert_eq!(
        tuned(2048, 131_072, 60),
        refused("channel_max = 2048 is higher than the maximum allowed value (2047)")
    );
    assert_eq!(
        tuned(1, 131_073, 60),
        refused("frame_max = 131073 is higher than the maximum allowed value (131072)")
    );
    assert_eq!(
        tuned(1, 0, 60),
        refused("frame_max = 0 (no limit) is higher than the maximum allowed value (131072)")
    );
    assert_eq!(
        tuned(1, 4095, 60),
        refused("frame_max = 4095 is lower than the minimum allowed value (4096)")
    );
}

#[test]
fn access_requests_of_old_clients_are_granted() {
    check(|client| client.send(1, &access::Request::default()), &["1 access.request-ok ticket: 1"]);
}

#[test]
fn a_new_secret_is_accepted() {
    check(
        |client| client.send(0, &connection::UpdateSecret { new_secret: b"new", reason: "expired" }),
        &["0 connection.update-secret-ok"],
    );
}
