//! Logins with several steps: the engine gets the client's answers to its challenges, and answers out of turn
//! close the connection.

use super::test_client::TestClient;
use crate::codec::protocol_header::PROTOCOL_HEADER;
use crate::connection::SaslMechanism;
use crate::spec::connection::{Close, CloseCode, Secure, SecureOk, Start, StartOk, Tune, TuneOk};
use fairlead_adapter::Adapter;
use fairlead_kernel::Refusal;
use fairlead_kernel::output::Output;
use fairlead_kernel::session::{Mechanism, Reply, Request, ScramHash};

const FIRST: &[u8] = b"n,,n=ann,r=abc";

fn begin() -> TestClient {
    let mut client = TestClient::begun(SaslMechanism::ScramSha256);
    client.connection.transmit(&mut client.output);
    let mut slices = [std::io::IoSlice::new(&[])];
    assert_eq!(client.output.slices(&mut slices), 1);
    assert!(slices[0].starts_with(&PROTOCOL_HEADER) && slices[0].ends_with(b"\x00\x05en_US"));
    assert!(slices[0].windows(13).any(|window| window == b"SCRAM-SHA-256"), "offered in {}", Start::CODE);
    client.output = Output::default();
    client.script = vec![
        Ok(Reply::Challenge { message: b"one".to_vec() }),
        Ok(Reply::Challenge { message: b"two".to_vec() }),
        Ok(Reply::Authenticated { user: "ann".to_owned() }),
    ];
    let start_ok = StartOk { mechanism: Some("SCRAM-SHA-256"), response: Some(FIRST), ..StartOk::default() };
    client.control(0, &start_ok);
    client
}

#[track_caller]
fn secure(client: &mut TestClient, challenge: &[u8]) {
    let sent = client.sent();
    let [(0, code, fields)] = &sent[..] else { panic!("{sent:?}") };
    assert_eq!(*code, Secure::CODE);
    assert_eq!(Secure::decode(fields).unwrap().challenge, Some(challenge));
}

#[test]
fn the_steps_of_scram_go_to_the_engine_one_by_one() {
    let mut client = begin();
    secure(&mut client, b"one");
    client.control(0, &SecureOk { response: Some(b"proof") });
    secure(&mut client, b"two");
    client.control(0, &SecureOk { response: None });
    assert_eq!(client.sent()[0].1, Tune::CODE);
    let asked = std::mem::take(&mut client.requests);
    let [
        Request::BeginScram { hash: ScramHash::Sha256, nonce: 7, response },
        Request::ContinueScram { response: proof },
        Request::ContinueScram { response: nothing },
    ] = &asked[..]
    else {
        panic!("{asked:?}")
    };
    assert_eq!((&response[..], &proof[..], &nothing[..]), (FIRST, &b"proof"[..], &b""[..]));
}

#[test]
fn a_wrong_proof_is_320_and_an_answer_out_of_turn_501() {
    let mut client = begin();
    client.script = vec![Err(Refusal::LoginRefused)];
    client.sent();
    client.control(0, &SecureOk { response: Some(b"proof") });
    let sent = client.sent();
    let close = Close::decode(&sent[0].2).unwrap();
    assert_eq!((sent[0].1, close.reply_code), (Close::CODE, Some(CloseCode::CONNECTION_FORCED)));

    let mut client = TestClient::begun(SaslMechanism::ScramSha256);
    client.sent_behind_header();
    client.control(0, &SecureOk { response: Some(b"proof") });
    let sent = client.sent();
    let close = Close::decode(&sent[0].2).unwrap();
    assert_eq!((sent[0].1, close.reply_code), (Close::CODE, Some(CloseCode::FRAMING_ERROR)));
}

#[test]
fn a_client_without_an_initial_response_gets_a_challenge() {
    for response in [None, Some(&b""[..])] {
        let mut client = TestClient::begun(SaslMechanism::Plain);
        client.sent_behind_header();
        client.control(0, &StartOk { mechanism: Some("PLAIN"), response, ..StartOk::default() });
        secure(&mut client, b"");
        client.control(0, &SecureOk { response: Some(b"\0ann\0secret") });
        assert_eq!(client.sent()[0].1, Tune::CODE);
        let (mechanism, user, secret) = (Mechanism::Plain, "ann".to_owned(), b"secret".to_vec());
        assert_eq!(client.requests, [Request::Authenticate { mechanism, user, secret, vhost: None }]);
    }
    let mut client = TestClient::begun(SaslMechanism::Plain);
    client.sent_behind_header();
    client.control(0, &StartOk { mechanism: Some("PLAIN"), ..StartOk::default() });
    secure(&mut client, b"");
    client.control(0, &SecureOk { response: None });
    assert_eq!(client.sent()[0].1, Close::CODE, "it is asked once");
}

#[test]
fn short_frames_are_accepted_down_to_a_limit() {
    for (max_frame_size, code) in [(1024, None), (256, None), (255, Some(Close::CODE))] {
        let mut client = TestClient::begun(SaslMechanism::Anonymous);
        client.control(0, &StartOk { mechanism: Some("ANONYMOUS"), ..StartOk::default() });
        client.sent_behind_header();
        client.control(0, &TuneOk { max_frame_size: Some(max_frame_size), ..TuneOk::default() });
        assert_eq!(client.sent().first().map(|(_, code, _)| *code), code, "{max_frame_size}");
    }
}
