//! Tests the BrokerCluster controller with a running pod, against a fake API server and a fake broker.

use super::*;
use crate::controllers::fake_kubernetes::{self, SharedServer, change};
use crate::fields;
use crate::options::Options;
use crate::resources::config_map::{self, sha256};
use crate::resources::{admin_secret, snapshot, stateful_set};
use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use serde_json::Value;
use std::sync::Mutex;
use tokio::task::JoinHandle;

const CLUSTER: &str = "/apis/fairlead.dev/v1alpha1/namespaces/shop/brokerclusters/broker";
const SET: &str = "/apis/apps/v1/namespaces/shop/statefulsets/broker";
const CONFIG_MAP: &str = "/api/v1/namespaces/shop/configmaps/broker-config";
const POD: &str = "/api/v1/namespaces/shop/pods/broker-0";

/// What a broker has read: the files in force, the files that it refused, and its data.
#[derive(Clone, Default)]
struct Read {
    in_force: Vec<String>,
    refused: Vec<String>,
    data_id: Option<String>,
    bridges: Vec<Value>,
}

async fn broker(State(read): State<Arc<Mutex<Read>>>, uri: Uri) -> (StatusCode, String) {
    let read = read.lock().unwrap().clone();
    let files = |hashes: Vec<String>| {
        let names = ["broker.yaml", "users.yaml"].into_iter().zip(hashes);
        names.map(|(name, sha256)| json!({ "name": name, "sha256": sha256 })).collect::<Vec<_>>()
    };
    let error = (!read.refused.is_empty())
        .then(|| json!({ "message": "limits.quues: unknown key", "files": files(read.refused) }));
    let answer = match uri.path() {
        "/api/overview" => json!({ "product_version": "1.0" }),
        "/api/journal/exports" => json!({ "data_id": read.data_id }),
        "/api/bridges" => json!(read.bridges),
        _ => json!({ "files": files(read.in_force), "error": error }),
    };
    (StatusCode::OK, answer.to_string())
}

struct Fixture {
    context: Arc<Context>,
    kubernetes: SharedServer,
    broker: Arc<Mutex<Read>>,
    serving: JoinHandle<()>,
}

impl Drop for Fixture {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

impl Fixture {
    /// Creates a cluster that is ready.
    async fn new() -> Fixture {
        let (server, read) = (SharedServer::default(), Arc::<Mutex<Read>>::default());
        let cluster = json!({
            "apiVersion": "fairlead.dev/v1alpha1",
            "kind": "BrokerCluster",
            "metadata": { "name": "broker", "namespace": "shop", "uid": "1", "generation": 1 },
            "spec": {},
        });
        let pod = json!({
            "metadata": { "name": "broker-0", "namespace": "shop" },
            "spec": { "containers": [{ "name": "broker", "image": "a:1" }] },
            "status": { "conditions": [{ "type": "Ready", "status": "True" }] },
        });
        server.lock().unwrap().objects = [(CLUSTER.into(), cluster), (POD.into(), pod)].into();
        let router = Router::new().fallback(broker).with_state(Arc::clone(&read));
        let (context, serving) = fake_kubernetes::context(&server, router).await;
        let context = Context {
            options: Options { broker_image: Some("a:1".into()), ..Options::default() },
            ..context
        };
        let fixture = Fixture { context: Arc::new(context), kubernetes: server, broker: read, serving };
        fixture.reconcile().await;
        fixture.broker.lock().unwrap().in_force = fixture.written();
        fixture.reconcile().await;
        assert_eq!(fixture.ready(), ("Ready".into(), "the broker is ready".into()));
        fixture
    }

    fn object(&self, path: &str) -> Value {
        self.kubernetes.lock().unwrap().objects[path].clone()
    }

    /// The hashes of the files that a new pod would find.
    fn written(&self) -> Vec<String> {
        let secret: Secret =
            serde_json::from_value(self.object("/api/v1/namespaces/shop/secrets/broker-admin")).unwrap();
        let files = [self.file(), fields::text(&secret, admin_secret::FILE).unwrap()];
        files.iter().map(|file| sha256(file)).collect()
    }

    fn file(&self) -> String {
        self.object(CONFIG_MAP)["data"]["broker.yaml"].as_str().unwrap().to_owned()
    }

    /// Why the cluster is ready; in these tests it always is.
    fn ready(&self) -> (String, String) {
        let ready = self.object(CLUSTER)["status"]["conditions"][0].clone();
        assert_eq!((&ready["type"], &ready["status"]), (&json!("Ready"), &json!("True")), "{ready}");
        let text = |field: &str| ready[field].as_str().unwrap().to_owned();
        (text("reason"), text("message"))
    }

    /// Checks the cluster, and returns the changes that this made.
    async fn reconcile(&self) -> Vec<String> {
        let cluster = serde_json::from_value(self.object(CLUSTER)).unwrap();
        reconcile(Arc::new(cluster), Arc::clone(&self.context)).await.unwrap();
        std::mem::take(&mut self.kubernetes.lock().unwrap().writes)
    }

    /// Gives the broker a volume, and a data id that repeats `digit`. Returns the resulting reason.
    async fn attach(&self, volume: &str, digit: &str) -> String {
        let claim = json!({ "metadata": { "name": "data-broker-0" }, "spec": { "volumeName": volume } });
        let path = "/api/v1/namespaces/shop/persistentvolumeclaims/data-broker-0";
        self.kubernetes.lock().unwrap().objects.insert(path.into(), claim);
        self.broker.lock().unwrap().data_id = Some(digit.repeat(16));
        self.reconcile().await;
        self.ready().0
    }

    fn configure(&self, config: Value) {
        change(&self.kubernetes, CLUSTER, json!({ "spec": { "config": config } }));
    }
}

#[tokio::test]
async fn an_up_to_date_cluster_is_not_changed() {
    let fixture = Fixture::new().await;
    assert_eq!(fixture.reconcile().await, [""; 0]);
}

#[tokio::test]
async fn another_version_of_the_operator_leaves_the_pod_alone() {
    let fixture = Fixture::new().await;
    let other = json!({ "spec": { "template": { "spec": { "terminationGracePeriodSeconds": 90 } } } });
    change(&fixture.kubernetes, SET, other);
    change(
        &fixture.kubernetes,
        SET,
        json!({ "metadata": { "annotations": { "fairlead.dev/stored-template": null } } }),
    );
    let spec = fixture.object(SET)["spec"].clone();
    fixture.reconcile().await;
    let before = fixture.object(SET);
    assert_eq!(before["spec"], spec);
    assert_eq!(fixture.reconcile().await, [""; 0]);
    assert_eq!(fixture.object(SET), before);
}

#[tokio::test]
async fn a_refused_configuration_is_rolled_back_and_a_corrected_one_is_tried() {
    let fixture = Fixture::new().await;
    let good = fixture.file();
    fixture.configure(json!({ "limits": { "quues": 1 } }));
    fixture.reconcile().await;
    assert!(fixture.file().contains("quues"));
    assert_eq!(fixture.ready().0, "Waiting");

    fixture.broker.lock().unwrap().refused = fixture.written();
    fixture.reconcile().await;
    assert_eq!(fixture.file(), good);
    let refused = fixture.ready();
    assert!(
        refused.0 == "ConfigurationRefused" && refused.1.ends_with("limits.quues: unknown key"),
        "{refused:?}"
    );
    assert_eq!(fixture.reconcile().await, [""; 0]);
    assert_eq!(fixture.ready(), refused);

    fixture.configure(json!({ "limits": { "quues": null, "queues": 1 } }));
    fixture.reconcile().await;
    *fixture.broker.lock().unwrap() = Read { in_force: fixture.written(), ..Read::default() };
    fixture.reconcile().await;
    assert!(fixture.file().contains("queues: 1"));
    assert_eq!(fixture.ready().0, "Ready");
}

#[test]
fn an_image_changes_only_when_its_user_changes_it() {
    let of = |spec, runs: Option<&str>, default| {
        let cluster = snapshot::cluster(spec);
        let set =
            runs.map(|image| serde_json::from_value(stateful_set::stateful_set(&cluster, image)).unwrap());
        image(&cluster, set.as_ref(), default).map_err(|error| error.to_string())
    };
    assert_eq!(of(json!({}), None, Some("new:2")), Ok("new:2".into()));
    assert_eq!(of(json!({}), Some("old:1"), Some("new:2")), Ok("old:1".into()));
    assert_eq!(of(json!({ "image": "own:3" }), Some("old:1"), Some("new:2")), Ok("own:3".into()));
    assert_eq!(of(json!({ "image": "" }), Some("old:1"), None), Ok("old:1".into()));
    assert!(of(json!({}), None, None).unwrap_err().starts_with("spec.image is not set: expected an image"));
}

#[tokio::test]
async fn tls_replaces_the_pod_only_when_its_secret_and_configuration_are_there() {
    let fixture = Fixture::new().await;
    let before = (fixture.object(SET), fixture.file());
    change(&fixture.kubernetes, CLUSTER, json!({ "spec": { "tls": { "secretName": "pair" } } }));
    fixture.reconcile().await;
    assert_eq!(fixture.ready().1, "Secret 'pair' (spec.tls.secretName) does not exist");

    let certificate = rcgen::generate_simple_self_signed([]).unwrap().cert.pem();
    let data = json!({ "tls.crt": k8s_openapi::ByteString(certificate.into()), "tls.key": "a2V5" });
    let place = "/api/v1/namespaces/shop/secrets/pair";
    fixture.kubernetes.lock().unwrap().objects.insert(place.into(), json!({ "metadata": {}, "data": data }));
    fixture.configure(json!({ "data_dir": "a" }));
    fixture.reconcile().await;
    assert_eq!(fixture.ready().0, "InvalidSpec");
    assert_eq!((fixture.object(SET), fixture.file()), before);

    fixture.configure(Value::Null);
    fixture.reconcile().await;
    assert!(config_map::has_tls(&fixture.file()) && !fixture.file().contains("plain_without_tls"));
    let template = fixture.object(SET)["spec"]["template"].take();
    assert_eq!(template["spec"]["containers"][0]["volumeMounts"][4]["mountPath"], "/etc/fairlead/tls");
    assert_eq!(stateful_set::tls_secret(&serde_json::from_value(template).unwrap()), Some("pair"));
    assert_eq!(fixture.object("/api/v1/namespaces/shop/services/broker")["spec"]["ports"][2]["port"], 5671);
    let status = fixture.object(CLUSTER)["status"].take();
    assert_eq!(status["conditions"][0]["message"], "pod 'broker-0' is being replaced to apply spec.tls");
    assert_eq!(status["endpoints"]["https"], Value::Null, "the old pod has no TLS port");

    change(&fixture.kubernetes, POD, json!({ "spec": fixture.object(SET)["spec"]["template"]["spec"] }));
    fixture.reconcile().await;
    assert_eq!(fixture.object(CLUSTER)["status"]["endpoints"]["https"], "broker.shop.svc:15671");
}

#[tokio::test]
async fn an_untrusted_certificate_stays_reported_while_its_secret_cannot_be_read() {
    let fixture = Fixture::new().await;
    let certificate = rcgen::generate_simple_self_signed([]).unwrap().cert.pem();
    let data = json!({ "tls.crt": k8s_openapi::ByteString(certificate.into()), "tls.key": "a2V5", "ca.crt": "a2V5" });
    let place = "/api/v1/namespaces/shop/secrets/pair";
    fixture.kubernetes.lock().unwrap().objects.insert(place.into(), json!({ "metadata": {}, "data": data }));
    change(&fixture.kubernetes, CLUSTER, json!({ "spec": { "tls": { "secretName": "pair" } } }));
    fixture.reconcile().await;
    let before = fixture.object(CLUSTER);
    assert_eq!(before["status"]["conditions"][0]["reason"], "CertificateUntrusted");

    change(&fixture.kubernetes, place, json!({ "data": "unreadable" }));
    let cluster = serde_json::from_value(before.clone()).unwrap();
    assert!(reconcile(Arc::new(cluster), Arc::clone(&fixture.context)).await.is_err());
    assert_eq!(fixture.object(CLUSTER), before);
}

#[tokio::test]
async fn the_keys_of_kubernetes_join_the_issuers_and_stay_when_they_cannot_be_read() {
    let fixture = Fixture::new().await;
    let keys = json!({ "keys": [{ "kty": "RSA", "n": "a-_".repeat(114), "e": "AQAB" }] });
    fixture.kubernetes.lock().unwrap().objects.extend([
        ("/.well-known/openid-configuration".into(), json!({ "issuer": "cluster" })),
        ("/openid/v1/jwks".into(), keys.clone()),
    ]);
    fixture.configure(json!({ "token_issuers": [{ "issuer": "shop" }] }));
    change(&fixture.kubernetes, CLUSTER, json!({ "spec": { "serviceAccountLogins": true } }));
    fixture.reconcile().await;
    fixture.broker.lock().unwrap().in_force = fixture.written();
    fixture.kubernetes.lock().unwrap().objects.remove("/openid/v1/jwks");
    fixture.reconcile().await;
    assert!(fixture.ready().1.starts_with("cannot read /openid/v1/jwks for spec.serviceAccountLogins"));

    let issuers = serde_yaml::from_str::<Value>(&fixture.file()).unwrap()["token_issuers"].take();
    assert_eq!(issuers[0], json!({ "issuer": "shop" }));
    assert_eq!([&issuers[1]["issuer"], &issuers[1]["kind"]], ["cluster", "kubernetes"]);
    assert_eq!(issuers[1]["jwks"], keys.to_string());
}

#[tokio::test]
async fn an_erased_or_replaced_volume_is_reported_until_one_entry_accepts_the_loss() {
    let fixture = Fixture::new().await;
    assert_eq!(fixture.attach("first", "a").await, "Ready");
    for (volume, data) in [("first", "b"), ("second", "c")] {
        for _ in 0..2 {
            assert_eq!(fixture.attach(volume, data).await, "VolumeLost");
        }
        let entry = fixture.ready().1.split('"').nth(1).unwrap().to_owned();
        change(&fixture.kubernetes, CLUSTER, json!({ "spec": { "acceptDataLoss": [entry] } }));
        assert_eq!(fixture.attach(volume, data).await, "Ready");
        assert_eq!(fixture.object(CLUSTER)["status"]["dataId"], data.repeat(16));
    }
}

#[tokio::test]
async fn the_bridges_that_a_restore_has_paused_are_named() {
    let fixture = Fixture::new().await;
    change(&fixture.kubernetes, CLUSTER, json!({ "status": { "restoredBackup": "monday" } }));
    let bridge = |name, is_paused| json!({ "vhost": "/", "name": name, "paused_by_restore": is_paused });
    fixture.broker.lock().unwrap().bridges = vec![bridge("orders", true), bridge("resumed", false)];
    fixture.reconcile().await;
    let warnings = fixture.object(CLUSTER)["status"]["warnings"].to_string();
    assert!(warnings.contains("orders") && !warnings.contains("resumed"), "{warnings}");
}
