//! Real handshakes on loopback, with certificates that are generated for each test.
#![allow(clippy::unwrap_used, reason = "a failed test is what these are for")]

use fairlead_tls::*;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, CustomExtension, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, IsCa, KeyPair, SanType, date_time_ymd,
};
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, ClientConnection, HandshakeKind, RootCertStore, StreamOwned};
use std::fs;
use std::future::poll_fn;
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};

/// An authority with a folder for what it signs.
struct Authority {
    folder: PathBuf,
    issuer: CertifiedIssuer<'static, KeyPair>,
}

impl Authority {
    fn new(name: &str) -> Authority {
        let folder =
            Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("tls-{name}-{}", std::process::id()));
        fs::create_dir_all(&folder).unwrap();
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        fs::write(folder.join("ca"), issuer.pem()).unwrap();
        Authority { folder, issuer }
    }

    fn sign(&self, name: &str, change: impl FnOnce(&mut CertificateParams)) -> Identity {
        let mut params = CertificateParams::new([format!("{name}.test")]).unwrap();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::OrganizationName, "Shop, Ltd");
        params.distinguished_name.push(DnType::CommonName, name);
        change(&mut params);
        let (key, files) = (KeyPair::generate().unwrap(), self.files(name));
        fs::create_dir_all(self.folder.join(name)).unwrap();
        fs::write(&files.certificate, params.signed_by(&key, &self.issuer).unwrap().pem()).unwrap();
        fs::write(&files.key, key.serialize_pem()).unwrap();
        files
    }

    fn files(&self, name: &str) -> Identity {
        Identity { certificate: self.folder.join(name).join("crt"), key: self.folder.join(name).join("key") }
    }

    fn settings(&self) -> Settings {
        let Identity { certificate, key } = self.sign("broker", |_| {});
        let client_authorities = Some(self.folder.join("ca"));
        Settings {
            certificate,
            key,
            intermediates: None,
            client_authorities,
            require_client_certificate: false,
            max_intermediates: fairlead_tls::MAX_INTERMEDIATES,
            user_from: UserFrom::default(),
        }
    }

    fn client(&self, identity: Option<Identity>) -> Connector {
        Connector::new(&ClientSettings { authorities: Some(self.folder.join("ca")), identity }).unwrap()
    }
}

impl Drop for Authority {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.folder);
    }
}

async fn sockets() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    (listener.accept().await.unwrap().0, client)
}

/// The server's end and the client's, or the first error.
async fn meet(acceptor: &Acceptor, connector: &Connector, name: &str) -> io::Result<(Stream, Stream)> {
    let ((server, client), host) = (sockets().await, format!("{name}.test"));
    tokio::try_join!(acceptor.accept(server), connector.connect(&host, client))
}

/// Sends so many bytes, and reads them as the broker does, in pieces of at most `piece`.
async fn pass(from: &mut Stream, to: &mut Stream, count: usize, piece: usize) -> io::Result<()> {
    let sent: Vec<u8> = (0..count).map(|at| (at % 251) as u8).collect();
    let write = async {
        from.write_all(&sent).await?;
        from.flush().await
    };
    let read = async {
        let (mut rest, mut buffer) = (&sent[..], vec![0; piece]);
        while !rest.is_empty() {
            poll_fn(|context| to.poll_read_ready(context)).await?;
            let count = to.read(&mut buffer).await?;
            assert!(count > 0);
            rest = rest.strip_prefix(&buffer[..count]).unwrap();
        }
        Ok(())
    };
    tokio::try_join!(write, read).map(drop)
}

#[track_caller]
fn assert_fault<T: std::fmt::Debug>(result: io::Result<T>, expected: &str) {
    let error = result.unwrap_err();
    assert!(error.kind() == ErrorKind::InvalidData && error.to_string().contains(expected), "{error:?}");
}

fn padded(bytes: usize) -> impl FnOnce(&mut CertificateParams) {
    move |params| params.custom_extensions.push(CustomExtension::from_oid_content(&[2, 9, 9], vec![0; bytes]))
}

#[tokio::test]
async fn bytes_pass_in_pieces_of_any_size_and_end_with_or_without_close_notify() {
    let authority = Authority::new("bytes");
    let acceptor = Acceptor::new(authority.settings()).unwrap();
    let (mut server, mut client) = meet(&acceptor, &authority.client(None), "broker").await.unwrap();
    assert!(server.is_encrypted() && server.certificate_user().is_none());
    server.logged_in();
    for (count, piece) in [(1, 1), (40_000, 7), (65_536, 16_384), (1 << 20, 65_536), (8 << 20, 1 << 20)] {
        pass(&mut client, &mut server, count, piece).await.unwrap();
        pass(&mut server, &mut client, count, piece).await.unwrap();
    }
    server.write_all(b"last").await.unwrap();
    server.shutdown().await.unwrap();
    assert_eq!(client.read_to_end(&mut Vec::new()).await.unwrap(), 4);
    drop(client);
    assert_eq!(server.read(&mut [0]).await.unwrap(), 0);
}

#[tokio::test]
async fn a_pending_write_shows_that_a_slow_peer_reads() {
    let authority = Authority::new("slow");
    let acceptor = Acceptor::new(authority.settings()).unwrap();
    // Buffers that are far smaller than a write.
    let (listener, client) = (TcpSocket::new_v4().unwrap(), TcpSocket::new_v4().unwrap());
    listener.set_send_buffer_size(4096).and(client.set_recv_buffer_size(4096)).unwrap();
    listener.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let listener = listener.listen(1).unwrap();
    let client = client.connect(listener.local_addr().unwrap()).await.unwrap();
    let (server, connector) = (listener.accept().await.unwrap().0, authority.client(None));
    let (mut server, mut client) =
        tokio::try_join!(acceptor.accept(server), connector.connect("broker.test", client)).unwrap();
    server.write_all(&vec![0; 300_000]).await.unwrap();
    let before = server.unsent();
    let mut some = vec![0; 50_000];
    tokio::select! {
        _ = server.write(b"more") => panic!("the write before it is still unsent"),
        read = client.read_exact(&mut some) => drop(read.unwrap()),
    }
    assert!((1..before).contains(&server.unsent()));
}

#[tokio::test]
async fn a_forged_record_ends_the_stream_behind_the_good_ones() {
    let authority = Authority::new("forged");
    let acceptor = Acceptor::new(authority.settings()).unwrap();
    for piece in [100, 56_000] {
        let (mut server, mut client) = meet(&acceptor, &authority.client(None), "broker").await.unwrap();
        server.logged_in();
        pass(&mut client, &mut server, 1 << 20, piece).await.unwrap();
        client.write_all(b"good").await.unwrap();
        client.flush().await.unwrap();
        client.socket().try_write(&[&[23, 3, 3, 0, 32][..], &[7; 32]].concat()).unwrap();
        let mut buffer = vec![0; piece];
        let count = server.read(&mut buffer).await.unwrap();
        assert_eq!(&buffer[..count], b"good");
        assert_fault(server.read(&mut buffer).await, "decrypt");
    }
}

#[tokio::test]
async fn the_user_is_the_configured_name() {
    let authority = Authority::new("names");
    let ann = authority.sign("ann", |params| {
        params.subject_alt_names.push(SanType::Rfc822Name("ann@shop.test".try_into().unwrap()));
        params.subject_alt_names.push(SanType::URI("spiffe://shop/ann".try_into().unwrap()));
    });
    let odd = authority.sign("odd", |params| {
        params.distinguished_name.push(DnType::CommonName, "#zoë,O=x ");
        params.distinguished_name.push(DnType::CustomDnType(vec![1, 3, 6, 1, 4, 1, 32473, 1]), "a");
    });
    let nul = authority.sign("nul", |params| params.distinguished_name.push(DnType::CommonName, "ann\0x"));
    for (identity, user_from, expected) in [
        (&ann, UserFrom::CommonName, Some("ann")),
        (&ann, UserFrom::Subject, Some(r"CN=ann,O=Shop\, Ltd")),
        (&ann, UserFrom::Dns, Some("ann.test")),
        (&ann, UserFrom::Email, Some("ann@shop.test")),
        (&ann, UserFrom::Uri, Some("spiffe://shop/ann")),
        (&odd, UserFrom::Subject, Some(r"1.3.6.1.4.1.32473.1=#0C0161,CN=\#zoë\,O=x\ ,O=Shop\, Ltd")),
        (&odd, UserFrom::Email, None),
        (&nul, UserFrom::CommonName, None),
    ] {
        let acceptor = Acceptor::new(Settings { user_from, ..authority.settings() }).unwrap();
        let (server, _) = meet(&acceptor, &authority.client(Some(identity.clone())), "broker").await.unwrap();
        assert_eq!(server.certificate_user(), expected);
    }
}

#[tokio::test]
async fn bad_certificates_are_refused_and_http_asks_for_none() {
    let (authority, stranger) = (Authority::new("bad"), Authority::new("stranger"));
    let acceptor =
        Acceptor::new(Settings { require_client_certificate: true, ..authority.settings() }).unwrap();
    let long = authority.sign("long", |_| {});
    fs::write(&long.certificate, fs::read(&long.certificate).unwrap().repeat(9)).unwrap();
    let for_servers = vec![ExtendedKeyUsagePurpose::ServerAuth];
    for (identity, expected) in [
        (authority.sign("old", |params| params.not_after = date_time_ymd(2001, 1, 1)), "expired"),
        (authority.sign("web", |params| params.extended_key_usages = for_servers), "client authentication"),
        (stranger.sign("ann", |_| {}), "UnknownIssuer"),
        (
            authority.sign("boss", |params| params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained)),
            "CA:FALSE",
        ),
        (authority.sign("huge", padded(HANDSHAKE_BYTES)), "too much data in its TLS handshake"),
        (long, "a chain of 9"),
    ] {
        assert_fault(meet(&acceptor, &authority.client(Some(identity)), "broker").await, expected);
    }
    let nobody = authority.client(None);
    assert_fault(meet(&acceptor, &nobody, "broker").await, "no certificates");
    assert_fault(meet(&acceptor, &nobody, "other").await, "not valid for name");
    assert_fault(meet(&acceptor, &stranger.client(None), "broker").await, "UnknownIssuer");

    let (server, client) = sockets().await;
    let (mut server, mut client) =
        tokio::try_join!(acceptor.accept_http(server), nobody.connect("broker.test", client)).unwrap();
    pass(&mut client, &mut server, 100_000, 8192).await.unwrap();
}

#[tokio::test]
async fn what_comes_before_the_login_is_bounded() {
    let authority = Authority::new("bounds");
    let acceptor = Acceptor::new(authority.settings()).unwrap();
    let large = authority.client(Some(authority.sign("ann", padded(8000))));
    let (mut server, mut client) = meet(&acceptor, &large, "broker").await.unwrap();
    pass(&mut client, &mut server, LOGIN_BYTES - 22, 8).await.unwrap();
    assert_fault(pass(&mut client, &mut server, 1, 8).await, "too much data before logging in");
    let (mut server, mut client) = meet(&acceptor, &large, "broker").await.unwrap();
    server.allow_before_login(1 << 20);
    pass(&mut client, &mut server, 1 << 20, 65_536).await.unwrap();
    assert_fault(pass(&mut client, &mut server, 4096, 8).await, "too much data before logging in");

    let endless_hello = [&[22, 3, 1, 0, 4, 1, 0, 255, 255][..], &[22, 3, 1, 0, 1, 0].repeat(2000)].concat();
    for (bytes, expected) in [
        (&endless_hello[..], "too much"),
        (&[22, 3, 1, 0, 4, 1, 255, 255, 255], "TooLarge"),
        (&[23, 3, 3, 0, 0], "unexpected message"),
        (b"AMQP\0\0\x09\x01", "does not speak TLS"),
    ] {
        let (server, mut client) = sockets().await;
        client.write_all(bytes).await.unwrap();
        assert_fault(acceptor.accept(server).await, expected);
    }
    let (server, _) = sockets().await;
    assert_eq!(acceptor.accept(server).await.unwrap_err().kind(), ErrorKind::UnexpectedEof);
}

#[tokio::test]
async fn swapped_files_hold_for_new_connections_and_bad_ones_do_not() {
    let authority = Authority::new("swaps");
    // As Kubernetes does it.
    let swap = |name: &str| {
        authority.sign(name, |_| {});
        std::os::unix::fs::symlink(name, authority.folder.join("next")).unwrap();
        fs::rename(authority.folder.join("next"), authority.folder.join("data")).unwrap();
    };
    swap("one");
    let Identity { certificate, key } = authority.files("data");
    let acceptor = Acceptor::new(Settings { certificate, key: key.clone(), ..authority.settings() }).unwrap();
    let ann = authority.client(Some(authority.sign("ann", |_| {})));
    let (mut server, mut client) = meet(&acceptor, &ann, "one").await.unwrap();
    assert_eq!(acceptor.reload_if_changed(), Ok(false));
    swap("two");
    assert_eq!(acceptor.reload_if_changed(), Ok(true));
    let refused_once = |expected| {
        assert!(acceptor.reload_if_changed().unwrap_err().to_string().contains(expected));
        assert_eq!(acceptor.reload_if_changed(), Ok(false));
    };
    fs::copy(authority.files("one").key, &key).unwrap();
    refused_once("does not match");
    fs::remove_file(&key).unwrap();
    refused_once("cannot be read");
    meet(&acceptor, &ann, "two").await.unwrap();
    swap("three");
    fs::write(authority.folder.join("ca"), Authority::new("successor").issuer.pem()).unwrap();
    assert_eq!(acceptor.reload_if_changed(), Ok(true));
    assert_fault(meet(&acceptor, &ann, "three").await, "UnknownIssuer");
    pass(&mut client, &mut server, 100, 100).await.unwrap();
}

/// Whether a client of rustls itself, which keeps sessions, resumes one.
async fn resumes(acceptor: &Acceptor, config: &Arc<ClientConfig>) -> bool {
    let (server, client) = sockets().await;
    let session = ClientConnection::new(config.clone(), "broker.test".try_into().unwrap()).unwrap();
    let mut client = StreamOwned::new(session, client.into_std().unwrap());
    client.sock.set_nonblocking(false).unwrap();
    let client = tokio::task::spawn_blocking(move || client.read_exact(&mut [0]).map(|()| client.conn));
    acceptor.accept(server).await.unwrap().write_all(b"x").await.unwrap();
    let session = client.await.unwrap().unwrap();
    assert!(format!("{:?}", session.negotiated_cipher_suite()).contains("AES_128_GCM"));
    session.handshake_kind() == Some(HandshakeKind::Resumed)
}

#[tokio::test]
async fn sessions_are_resumed_until_a_reload_and_never_where_clients_have_certificates() {
    let authority = Authority::new("sessions");
    for version in [&TLS12, &TLS13] {
        let mut roots = RootCertStore::empty();
        roots.add(authority.issuer.der().clone()).unwrap();
        let builder =
            ClientConfig::builder_with_provider(provider()).with_protocol_versions(&[version]).unwrap();
        let config = Arc::new(builder.with_root_certificates(roots).with_no_client_auth());
        let open = Acceptor::new(Settings { client_authorities: None, ..authority.settings() }).unwrap();
        assert!(!resumes(&open, &config).await);
        assert!(resumes(&open, &config).await);
        let mutual = Acceptor::new(authority.settings()).unwrap();
        assert_eq!(open.reload_if_changed(), Ok(true));
        for acceptor in [&open, &mutual, &mutual] {
            assert!(!resumes(acceptor, &config).await);
        }
    }
}

#[test]
fn faults_of_files_are_named() {
    let authority = Authority::new("files");
    let settings = authority.settings();
    let [certificate, key] =
        [&settings.certificate, &settings.key].map(|path| fs::read_to_string(path).unwrap());
    for (path, text, expected) in [
        (&settings.key, &key.replace("PRIVATE", "ENCRYPTED PRIVATE")[..], "has an encrypted key"),
        (&settings.key, &certificate, "has no private key"),
        (&settings.key, &certificate.replace("CERTIFICATE", "PRIVATE KEY"), "has a key that cannot be used"),
        (&settings.certificate, "", "has no certificate"),
        (&settings.certificate, &certificate[..200], "is truncated or malformed"),
    ] {
        fs::write(path, text).unwrap();
        let error = Acceptor::new(settings.clone()).unwrap_err().to_string();
        assert!(error.starts_with(&format!("`{}` {expected}: expected ", path.display())), "{error}");
    }
    fs::write(&settings.key, format!("\u{feff}{certificate}\u{feff}{key}").replace('\n', "\r\n")).unwrap();
    Acceptor::new(Settings { certificate: settings.key.clone(), ..settings.clone() }).unwrap();
    let nobody = Settings { client_authorities: None, require_client_certificate: true, ..settings };
    assert_eq!(Acceptor::new(nobody).unwrap_err(), TlsError::NoClientAuthorities);
}
