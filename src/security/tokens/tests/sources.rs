//! Keys from strings, files and URLs, and how they are replaced.

use super::*;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::sync::mpsc;

fn fault(keys: KeySource) -> String {
    Verifier::new(vec![issuer(keys)]).unwrap_err().to_string()
}

fn url(url: &str) -> KeySource {
    KeySource::Url { url: url.into(), authorities: None }
}

/// A server that gives these answers in turn, and tells of each request before it answers.
fn serve(answers: Vec<(&'static str, String)>) -> (KeySource, mpsc::Receiver<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let keys = url(&format!("http://{}/keys", listener.local_addr().unwrap()));
    let (tell, requests) = mpsc::channel();
    std::thread::spawn(move || {
        for (status, body) in answers {
            let (mut socket, _) = listener.accept().unwrap();
            BufReader::new(&socket).lines().map(Result::unwrap).find(String::is_empty);
            tell.send(()).unwrap();
            let answer = format!("HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
            // The client hangs up on an answer that is too long.
            let _ = socket.write_all(answer.as_bytes());
        }
    });
    (keys, requests)
}

#[test]
fn a_byte_order_mark_and_keys_that_cannot_be_used_are_passed_over() {
    let signer = Signer::new("a");
    let mut keys = vec![
        json!(7),
        json!({ "kty": "oct", "k": "AQAB" }),
        json!({ "kty": "RSA", "n": encode([255; 128]), "e": "AQAB" }),
        changed(signer.jwk(), json!({ "use": "enc" })),
        changed(signer.jwk(), json!({ "key_ops": ["deriveKey"] })),
        changed(signer.jwk(), json!({ "alg": "ES384" })),
        changed(signer.jwk(), json!({ "crv": "secp256k1" })),
        changed(signer.jwk(), json!({ "x": encode([1; 33]) })),
    ];
    let text = |keys: &[Value]| KeySource::Text(format!("\u{feff}{}", json!({ "keys": keys })));
    assert!(fault(text(&keys)).starts_with("token issuer 'shop': it has no usable key"));
    keys.push(signer.jwk());
    assert!(signer.is_known_to(&verifier(text(&keys))));
}

#[test]
fn wrong_issuers_are_refused_at_once() {
    for wrong in ["", "/keys", "ftp://localhost/", "http://id.invalid/", "http://localhost@id.invalid/"] {
        assert!(fault(url(wrong)).contains("expected https"), "{wrong}");
    }
    assert!(fault(KeySource::Text("[]".into())).contains("not a JWKS"));
    assert!(fault(KeySource::File("tests".into())).contains("expected a regular file"));
    let keys = KeySource::Url { url: "https://localhost/".into(), authorities: Some("Cargo.toml".into()) };
    assert!(fault(keys).contains("expected certificates"));
    let good = issuer(url("http://[::1]/"));
    assert!(Verifier::new(vec![good.clone(), good.clone()]).unwrap_err().fault.contains("twice"));
    assert!(Verifier::new(vec![Issuer { audience: String::new(), ..good }]).is_err());
}

#[test]
fn a_changed_file_replaces_the_keys_and_a_broken_one_leaves_them() {
    let (old, new) = (Signer::new("a"), Signer::new("b"));
    let path = std::env::temp_dir().join(format!("fairlead-jwks-{}", std::process::id()));
    fs::write(&path, old.jwks()).unwrap();
    let verifier = verifier(KeySource::File(path.clone()));
    fs::write(&path, "").unwrap();
    assert_eq!([0, 1, 299, 300].map(|now| verifier.refresh(now).len()), [1, 0, 0, 1]);
    assert!(old.is_known_to(&verifier));
    fs::write(&path, new.jwks()).unwrap();
    assert_eq!(verifier.refresh(300), []);
    fs::remove_file(&path).unwrap();
    assert_eq!(verifier.refresh(300).len(), 1);
    assert!(new.is_known_to(&verifier) && !old.is_known_to(&verifier));
}

#[test]
fn a_url_is_fetched_at_first_soon_after_an_unknown_key_and_from_time_to_time() {
    let (old, new) = (Signer::new("a"), Signer::new("b"));
    let (keys, requests) = serve([&old, &new, &new].map(|signer| ("200 OK", signer.jwks())).into());
    let verifier = verifier(keys);
    let fetches = |now| {
        assert_eq!(verifier.refresh(now), []);
        requests.try_iter().count()
    };
    assert!(!old.is_known_to(&verifier));
    assert_eq!(fetches(0), 1);
    assert!(old.is_known_to(&verifier) && !new.is_known_to(&verifier));
    assert_eq!([9, 10, 309, 310].map(fetches), [0, 1, 0, 1]);
    assert!(new.is_known_to(&verifier) && !old.is_known_to(&verifier));
}

#[test]
fn bad_answers_leave_the_keys() {
    let (old, new) = (Signer::new("a"), Signer::new("b"));
    let (keys, _requests) = serve(vec![
        ("200 OK", old.jwks()),
        ("302 Found\r\nLocation: /other", new.jwks()),
        ("200 OK", new.jwks() + &" ".repeat(1 << 20)),
        ("200 OK", "<html>".into()),
    ]);
    let verifier = verifier(keys);
    assert_eq!(verifier.refresh(0), []);
    for (now, expected) in [(300, "302"), (310, "1 MiB"), (320, "not JSON")] {
        let faults = verifier.refresh(now);
        assert!(faults[0].fault.contains(expected) && old.is_known_to(&verifier), "{faults:?}");
    }
}

#[test]
fn a_server_that_never_answers_is_given_up() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let faults = verifier(url(&format!("http://{}/", listener.local_addr().unwrap()))).refresh(0);
    assert!(faults[0].fault.contains("timeout"), "{faults:?}");
}

#[test]
fn https_needs_an_authority_that_is_trusted() {
    let (signer, made) =
        (Signer::new("a"), rcgen::generate_simple_self_signed(["127.0.0.1".into()]).unwrap());
    let key = made.signing_key.serialize_der().try_into().unwrap();
    let config = rustls::ServerConfig::builder_with_provider(fetch::provider());
    let config = config.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let config = std::sync::Arc::new(config.with_single_cert(vec![made.cert.der().clone()], key).unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("https://{}/", listener.local_addr().unwrap());
    let answer =
        format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{}", signer.jwks().len(), signer.jwks());
    std::thread::spawn(move || {
        for socket in listener.incoming().take(2) {
            let connection = rustls::ServerConnection::new(config.clone()).unwrap();
            let mut stream = rustls::StreamOwned::new(connection, socket.unwrap());
            if BufReader::new(&mut stream).lines().map_while(Result::ok).any(|line| line.is_empty()) {
                stream.write_all(answer.as_bytes()).unwrap();
            }
        }
    });
    let faults = verifier(url(&address)).refresh(0);
    assert!(faults[0].fault.contains("certificate"), "{faults:?}");

    let path = std::env::temp_dir().join(format!("fairlead-jwks-authority-{}", std::process::id()));
    fs::write(&path, made.cert.pem()).unwrap();
    let verifier = verifier(KeySource::Url { url: address, authorities: Some(path.clone()) });
    assert_eq!(verifier.refresh(0), []);
    fs::remove_file(path).unwrap();
    assert!(signer.is_known_to(&verifier));
}
