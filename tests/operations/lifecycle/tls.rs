//! lapin logs in by TLS. tests/operations/security has the clients of other languages.

use crate::folder::Folder;
use fairlead_tests::Broker;
use lapin::options::{BasicGetOptions, BasicPublishOptions, QueueDeclareOptions};
use lapin::tcp::OwnedTLSConfig;
use lapin::types::FieldTable;
use lapin::{BasicProperties, Connection, ConnectionProperties};
use std::fs;

#[tokio::test(flavor = "multi_thread")]
async fn lapin_sends_and_gets_a_message_by_tls() {
    let folder = Folder::new("tls");
    let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned(), "localhost".to_owned()]).unwrap();
    let (certificate, key) = (folder.0.join("tls.crt"), folder.0.join("tls.key"));
    fs::create_dir_all(&folder.0).unwrap();
    fs::write(&certificate, made.cert.pem()).unwrap();
    fs::write(&key, made.signing_key.serialize_pem()).unwrap();
    let ports = "amqp: '127.0.0.1:0', http: '127.0.0.1:0', on_plain_port: true";
    let broker =
        Broker::start_with(&format!("tls: {{certificate: {certificate:?}, key: {key:?}, {ports}}}")).unwrap();

    let url = broker.amqp_url().replace("amqp://", "amqps://");
    let trust = OwnedTLSConfig { cert_chain: Some(made.cert.pem()), identity: None };
    let runtime = lapin::runtime::default_runtime().unwrap();
    let connection =
        Connection::connect_with_config(&url, ConnectionProperties::default(), trust, runtime).await.unwrap();
    let channel = connection.create_channel().await.unwrap();
    channel.queue_declare("q".into(), QueueDeclareOptions::default(), FieldTable::default()).await.unwrap();
    let body = vec![7; 300_000];
    channel
        .basic_publish(
            "".into(),
            "q".into(),
            BasicPublishOptions::default(),
            &body,
            BasicProperties::default(),
        )
        .await
        .unwrap();
    let got = channel.basic_get("q".into(), BasicGetOptions::default()).await.unwrap().unwrap();
    assert!(got.data == body);
    broker.await_log(|log| log.contains("tls=true")).unwrap();
}
