//! Tests of SCRAM: the RFCs' examples, a client written from the RFCs, and logins to a broker.

use super::{broker_with, endpoints, with_password};
use crate::Settings;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use fairlead_auth::Authentication;
use fairlead_auth::scram::{Exchange, Keys, ROUNDS, Salt, ScramFault, mac};
use fairlead_kernel::session::{Event, Reply, Request, ScramHash};
use fairlead_kernel::{Refusal, SessionId};
use hmac::{EagerHash, Mac};
use sha2::{Digest, Sha256};

const SALT: &[u8] = b"W\x22\xf2\xc9\xf5\xa1\x42\x30\xa5\x6d\x92\x9f\x6f\x5e\x0d\x11";

fn salted(salt: &[u8]) -> Salt {
    Salt { salt: salt.to_vec(), rounds: ROUNDS }
}

/// The client's side, written from the RFC.
fn proof<D: EagerHash + Digest>(password: &[u8], salt: &[u8], message: &str) -> String {
    let mut salted = vec![0; <D as Digest>::output_size()];
    pbkdf2::pbkdf2_hmac::<D>(password, salt, ROUNDS, &mut salted);
    let client = mac::<D>(&salted, b"Client Key").finalize().into_bytes();
    let stored = D::digest(&client);
    let signature = mac::<D>(&stored, message.as_bytes()).finalize().into_bytes();
    BASE64.encode(client.iter().zip(&signature).map(|(key, signature)| key ^ signature).collect::<Vec<_>>())
}

#[test]
fn the_examples_of_the_rfcs_give_their_results() {
    // Examples of RFC 5802, clause 5, and RFC 7677, clause 3. Their server nonces do not have this server's
    // form, so the exchange is put together by hand.
    let example = |hash, first: &str, nonce: &str, salt: &str, finale: &str| {
        let exchange = Exchange {
            hash,
            user: "user".to_owned(),
            binding_header: "n,,".to_owned(),
            client_first_bare: first.to_owned(),
            server_first: format!("r={nonce},s={salt},i=4096"),
            nonce: nonce.to_owned(),
        };
        let keys = Keys::derive(hash, b"pencil", &salted(&BASE64.decode(salt).unwrap()));
        String::from_utf8(exchange.finish(finale.as_bytes(), &keys).unwrap()).unwrap()
    };
    let nonce = "fyko+d2lbbFgONRv9qkxdawL3rfcNHYJY1ZVvWVs7j";
    let finale = format!("c=biws,r={nonce},p=v0X8v3Bz2T0CJGbJQyF0X+HI4Ts=");
    let first = "n=user,r=fyko+d2lbbFgONRv9qkxdawL";
    let signature = example(ScramHash::Sha1, first, nonce, "QSXCR+Q6sek8bf92", &finale);
    assert_eq!(signature, "v=rmF9pqV8S7suAoZWja4dJRkFsKQ=");
    let nonce = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
    let finale = format!("c=biws,r={nonce},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=");
    let first = "n=user,r=rOprNGfwEbeRWgbNEkqO";
    let signature = example(ScramHash::Sha256, first, nonce, "W22ZaJ0SNY7soEsUEjb6gQ==", &finale);
    assert_eq!(signature, "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
}

fn begin(first: &str) -> Result<(Exchange, String), ScramFault> {
    let begun = Exchange::begin(ScramHash::Sha256, first.as_bytes(), 7, |_| salted(SALT));
    begun.map(|(exchange, server_first)| (exchange, String::from_utf8(server_first).unwrap()))
}

fn finale(server_first: &str, password: &str, salt: &[u8]) -> String {
    let nonce = server_first.split(',').next().unwrap();
    let without_proof = format!("c=biws,{nonce}");
    let message = format!("n=a=2Cb=3D,r=abc,{server_first},{without_proof}");
    format!("{without_proof},p={}", proof::<Sha256>(password.as_bytes(), salt, &message))
}

#[test]
fn only_the_right_password_logs_in() {
    let (exchange, server_first) = begin("n,,n=a=2Cb=3D,r=abc").unwrap();
    assert_eq!(&exchange.user, "a,b=");
    assert!(server_first.starts_with("r=abc0000000000000000000000000000000"), "{server_first}");
    let keys = Keys::derive(ScramHash::Sha256, "s3cr\u{e9}t".as_bytes(), &salted(SALT));
    let good = finale(&server_first, "s3cr\u{e9}t", SALT);
    assert!(exchange.finish(good.as_bytes(), &keys).unwrap().starts_with(b"v="));
    let wrong = finale(&server_first, "s3cret", SALT);
    assert_eq!(exchange.finish(wrong.as_bytes(), &keys), Err(ScramFault::WrongProof));
    let short = format!("{},p=AAAA", good.rsplit_once(",p=").unwrap().0);
    assert_eq!(exchange.finish(short.as_bytes(), &keys), Err(ScramFault::WrongProof));
}

#[test]
fn malformed_messages_are_refused() {
    for (first, fault) in [
        ("", ScramFault::Malformed("no GS2 header")),
        ("n", ScramFault::Malformed("no GS2 header")),
        ("n,", ScramFault::Malformed("no GS2 header")),
        ("x,,n=a,r=b", ScramFault::Malformed("no GS2 header")),
        ("p=tls-unique,,n=a,r=b", ScramFault::NotSupported("channel binding")),
        ("n,,m=x,n=a,r=b", ScramFault::NotSupported("extension")),
        ("n,a=c,n=a,r=b", ScramFault::NotSupported("login on behalf of another user")),
        ("n,,n=,r=b", ScramFault::Malformed("no user name")),
        ("n,,n=a=b,r=b", ScramFault::Malformed("the user name contains an unescaped '='")),
        ("n,,n=a", ScramFault::Malformed("no nonce")),
    ] {
        assert_eq!(begin(first).err(), Some(fault), "{first}");
    }
    let (exchange, server_first) = begin("n,a=a=2Cb=3D,n=a=2Cb=3D,r=abc").unwrap();
    let keys = Keys::derive(ScramHash::Sha256, b"x", &salted(SALT));
    let nonce = server_first.split(',').next().unwrap();
    let binding = BASE64.encode("n,a=a=2Cb=3D,");
    for (last, fault) in [
        (String::new(), ScramFault::Malformed("no proof")),
        (format!("{nonce},p=AA=="), ScramFault::Malformed("no channel binding")),
        (format!("c=biws,{nonce},p=AA=="), ScramFault::OtherExchange("GS2 header")),
        (format!("c={binding},r=abc,p=AA=="), ScramFault::OtherExchange("nonce")),
        (format!("c={binding},p=AA=="), ScramFault::Malformed("no nonce")),
        (format!("c={binding},{nonce},p=*"), ScramFault::Malformed("the proof is not valid base64")),
    ] {
        assert_eq!(exchange.finish(last.as_bytes(), &keys), Err(fault), "{last}");
    }
}

#[test]
fn a_login_takes_its_steps_in_order() {
    let users = [("a,b=".to_owned(), with_password("s3cret"))].into();
    let authentication = Authentication { users, ..Authentication::default() };
    let broker = broker_with(Settings { authentication, ..Settings::default() });
    let now = broker.clock().now();
    let log_in = |password: &str, end: &[u8]| -> Result<Reply, Refusal> {
        let mut connection = broker.connect(endpoints(), now).unwrap();
        let mut ask = |request| match connection.execute(SessionId(0), request, now) {
            Some(Event::Reply { result, .. }) => result,
            other => panic!("{other:?}"),
        };
        let response = b"n,,n=a=2Cb=3D,r=abc".to_vec();
        let first = ask(Request::BeginScram { hash: ScramHash::Sha256, nonce: 7, response })?;
        let Reply::Challenge { message } = first else { panic!("{first:?}") };
        let server_first = String::from_utf8(message).unwrap();
        let salt = server_first.split(",s=").nth(1).unwrap().split(',').next().unwrap();
        let proof = finale(&server_first, password, &BASE64.decode(salt).unwrap());
        let second = ask(Request::ContinueScram { response: proof.into_bytes() })?;
        assert!(matches!(&second, Reply::Challenge { message } if message.starts_with(b"v=")));
        ask(Request::ContinueScram { response: end.to_vec() })
    };
    assert_eq!(log_in("s3cret", b""), Ok(Reply::Authenticated { user: "a,b=".to_owned() }));
    assert_eq!(log_in("other", b""), Err(Refusal::LoginRefused));
    assert_eq!(log_in("s3cret", b"more"), Err(Refusal::LoginRefused));
    broker.reload(Settings::default()).unwrap();
    assert_eq!(log_in("s3cret", b""), Err(Refusal::LoginRefused), "there is nobody of that name any more");
    let mut connection = broker.connect(endpoints(), now).unwrap();
    let unasked = Request::ContinueScram { response: Vec::new() };
    let Some(Event::Reply { result, .. }) = connection.execute(SessionId(0), unasked, now) else { panic!() };
    assert_eq!(result, Err(Refusal::LoginRefused));
}
