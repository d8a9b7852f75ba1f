//! Our records against those of rustls, with every cipher suite, and what a peer with the keys can do wrong.

use super::framing::Allowance;
use super::*;
use crate::handshake::Handshake;
use rustls::client::UnbufferedClientConnection;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::PrivateKeyDer;
use rustls::server::UnbufferedServerConnection;
use rustls::{
    ClientConfig, ClientConnection, RootCertStore, ServerConfig, SignatureAlgorithm, SupportedCipherSuite,
};
use std::io::{Read, Write};
use std::sync::Arc;

/// Three ciphers in two versions. Suites for RSA have the same records.
fn suites() -> Vec<SupportedCipherSuite> {
    let mut suites = crate::provider().cipher_suites.clone();
    suites.retain(|suite| suite.usable_for_signature_algorithm(SignatureAlgorithm::ECDSA));
    assert_eq!(suites.len(), 6);
    suites
}

fn begin(suite: SupportedCipherSuite) -> (Box<Handshake<UnbufferedServerConnection>>, Arc<ClientConfig>) {
    let pair = rcgen::generate_simple_self_signed(["test".to_owned()]).unwrap();
    let key = PrivateKeyDer::Pkcs8(pair.signing_key.serialize_der().into());
    let provider = Arc::new(CryptoProvider { cipher_suites: vec![suite], ..(*crate::provider()).clone() });
    let server =
        ServerConfig::builder_with_provider(provider.clone()).with_protocol_versions(&[suite.version()]);
    let mut server =
        server.unwrap().with_no_client_auth().with_single_cert(vec![pair.cert.der().clone()], key).unwrap();
    server.enable_secret_extraction = true;
    // Handshake messages and tickets then take several records.
    server.max_fragment_size = Some(40);
    let mut roots = RootCertStore::empty();
    roots.add(pair.cert.der().clone()).unwrap();
    let client = ClientConfig::builder_with_provider(provider).with_protocol_versions(&[suite.version()]);
    let mut client = client.unwrap().with_root_certificates(roots).with_no_client_auth();
    client.enable_secret_extraction = true;
    client.max_fragment_size = Some(40);
    (Handshake::new(UnbufferedServerConnection::new(server.into()).unwrap(), 9999), client.into())
}

/// Our server, and a client of rustls.
fn with_rustls(suite: SupportedCipherSuite) -> (Records, ClientConnection) {
    let (mut server, config) = begin(suite);
    let mut client = ClientConnection::new(config, "test".try_into().unwrap()).unwrap();
    loop {
        server.incoming.extend(sent_by(&mut client, b""));
        let is_complete = server.advance().unwrap();
        read_by(&mut client, &std::mem::take(&mut server.outgoing));
        if is_complete {
            return (server.into_records().unwrap(), client);
        }
    }
}

/// Our server and our client.
fn pair(suite: SupportedCipherSuite) -> (Records, Records) {
    let (mut server, config) = begin(suite);
    let mut client =
        Handshake::new(UnbufferedClientConnection::new(config, "test".try_into().unwrap()).unwrap(), 9999);
    while [client.advance().unwrap(), server.advance().unwrap()] != [true; 2] {
        server.incoming.append(&mut client.outgoing);
        client.incoming.append(&mut server.outgoing);
    }
    let tickets = [&client.incoming[..], &server.outgoing].concat();
    let mut client = client.into_records().unwrap();
    assert_eq!(open(&mut client, &tickets).unwrap(), b"");
    (server.into_records().unwrap(), client)
}

fn sent_by(client: &mut ClientConnection, text: &[u8]) -> Vec<u8> {
    client.writer().write_all(text).unwrap();
    let mut raw = Vec::new();
    while client.write_tls(&mut raw).unwrap() > 0 {}
    raw
}

fn read_by(client: &mut ClientConnection, mut raw: &[u8]) -> Vec<u8> {
    let mut text = Vec::new();
    while !raw.is_empty() {
        client.read_tls(&mut raw).unwrap();
        let count = client.process_new_packets().unwrap().plaintext_bytes_to_read();
        client.reader().take(count as u64).read_to_end(&mut text).unwrap();
    }
    text
}

fn seal(records: &mut Records, text: &[u8]) -> Vec<u8> {
    let slices: Vec<_> = text.chunks(5001).flat_map(|slice| [slice, &[]]).map(IoSlice::new).collect();
    let mut raw = Vec::new();
    assert_eq!(records.seal(&slices, usize::MAX, &mut raw).unwrap(), text.len());
    raw
}

/// The data in all whole records, with `$` for the end of the stream.
fn open(records: &mut Records, mut raw: &[u8]) -> Result<Vec<u8>, Fault> {
    let mut text = Vec::new();
    while let Some(length) = Allowance::UNLIMITED.first_record(raw)? {
        let mut record = raw.split_off(..length).unwrap().to_vec();
        text.extend(records.open(&mut record, 0)?.map_or(&b"$"[..], |count| &record[..count]));
    }
    Ok(text)
}

#[test]
fn rustls_reads_our_records_and_we_read_its() {
    for suite in suites() {
        let (mut server, mut client) = with_rustls(suite);
        for length in [1, 15, 16, 257, TEXT_MAX - 1, TEXT_MAX, TEXT_MAX + 1, 40_000] {
            let text: Vec<u8> = (0..length).map(|at| at as u8).collect();
            assert_eq!(read_by(&mut client, &seal(&mut server, &text)), text);
            assert_eq!(open(&mut server, &sent_by(&mut client, &text)).unwrap(), text);
        }
        let mut raw = Vec::new();
        server.close(&mut raw);
        read_by(&mut client, &raw);
        assert!(client.process_new_packets().unwrap().peer_has_closed());
        client.send_close_notify();
        assert_eq!(open(&mut server, &sent_by(&mut client, b"")).unwrap(), b"$");
    }
}

#[test]
fn a_key_is_replaced_on_request_and_never_used_past_its_limit() {
    for suite in suites() {
        let (mut server, mut client) = with_rustls(suite);
        server.outgoing.blocks_left = 2;
        let usual = seal(&mut server, b"a");
        assert_eq!(read_by(&mut client, &usual), b"a");
        if suite.tls13().is_none() {
            let fault = server.seal(&[IoSlice::new(b"b")], 1, &mut Vec::new()).unwrap_err();
            assert!(fault.text.contains("only TLS 1.3"));
            continue;
        }
        for (is_requested, is_replaced) in [(false, true), (false, false), (true, true), (false, false)] {
            if is_requested {
                client.refresh_traffic_keys().unwrap();
            }
            assert_eq!(open(&mut server, &sent_by(&mut client, b"b")).unwrap(), b"b");
            let raw = seal(&mut server, b"c");
            assert_eq!(raw.len() > usual.len(), is_replaced);
            assert_eq!(read_by(&mut client, &raw), b"c");
        }
    }
}

#[test]
fn no_record_can_be_changed_repeated_or_left_out() {
    for suite in suites() {
        for at in 0.. {
            let (mut server, mut client) = pair(suite);
            let mut raw = seal(&mut client, b"text");
            let Some(byte) = raw.get_mut(at) else { break };
            *byte ^= 1;
            // A record that has become longer must be whole too.
            raw.resize(400, 0);
            let length = Allowance::UNLIMITED.first_record(&raw);
            assert!(length.and_then(|length| open(&mut server, &raw[..length.unwrap()])).is_err(), "{at}");
        }
        for second in [0, 2] {
            let (mut server, mut client) = pair(suite);
            let records = [b"a"; 3].map(|text| seal(&mut client, text));
            assert_eq!(open(&mut server, &records[0]).unwrap(), b"a");
            assert!(open(&mut server, &records[second]).is_err());
        }
    }
}

#[test]
fn odd_records_are_taken_or_named() {
    use ContentType::{Alert, ApplicationData as Data, ChangeCipherSpec, Handshake, Unknown};
    let check = |is_tls13: bool, records: &[(ContentType, &[u8])], expected: &str| {
        let suite = suites().into_iter().find(|suite| suite.tls13().is_some() == is_tls13).unwrap();
        let (mut server, mut client) = pair(suite);
        let mut raw = Vec::new();
        for (kind, text) in records {
            client.outgoing.seal(*kind, &mut raw, |out| out.extend(*text)).unwrap();
        }
        let found = open(&mut server, &raw)
            .map_or_else(|fault| fault.text, |text| format!("<{}>", text.escape_ascii()));
        assert!(found.contains(expected), "{found}");
    };
    check(true, &[(Unknown(0), b"padded\x17\0\0")], "<padded>");
    check(true, &[(Unknown(0), &[0; 9])], "only padding");
    check(true, &[(Handshake, &[24, 0]), (Data, b"a")], "interrupted");
    check(true, &[(Handshake, &[24, 0, 0, 1]), (Handshake, &[0]), (Data, b"old key")], "decrypt");
    check(true, &[(Handshake, &[24, 0, 0, 1, 2])], "0 or 1");
    for message in [&[24, 0, 0, 1, 0, 24][..], &[24, 9, 9, 9], &[4, 0, 0, 0]] {
        check(true, &[(Handshake, message)], "out of place");
    }
    check(true, &[(Alert, &[1, 40])], "HandshakeFailure");
    check(false, &[(Alert, &[1, 40]), (Data, b"a")], "<a>");
    check(false, &[(Handshake, &[1, 0, 0, 0])], "renegotiates");
    for is_tls13 in [false, true] {
        check(is_tls13, &[(Data, b""), (Data, b"a"), (Alert, &[1, 90]), (Alert, &[1, 0])], "<a$>");
        check(is_tls13, &[(Alert, &[2, 45])], "CertificateExpired");
        check(is_tls13, &[(Data, &[7; TEXT_MAX + 1])], "too long");
        check(is_tls13, &[(Data, &b""[..]); 65], "without data");
        let (empty, one) = ((Data, &b""[..]), (Data, &b"a"[..]));
        check(is_tls13, &[empty, empty, one].repeat(64), "without data");
        check(is_tls13, &[empty, one].repeat(100), "aaa>");
        for record in [(Alert, &[1][..]), (Alert, &[3, 0]), (Handshake, &[]), (ChangeCipherSpec, &[1])] {
            check(is_tls13, &[record], "malformed");
        }
    }
}
