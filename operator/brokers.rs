//! Connections to the brokers, which are opened on first use, and cached lists of each broker's objects.

use crate::broker_client::{
    BrokerClient, FoundBinding, FoundBridge, FoundExchange, FoundLimits, FoundPolicy, FoundQueue,
    FoundTopicPermission, FoundUser, FoundVhost, Locks, ReadResult,
};
use crate::crd::{BrokerCluster, Protocol};
use crate::error::Error;
use crate::fields;
use crate::resources::{
    HTTP_PORT, HTTPS_PORT, admin_secret, client_service, labels, member_pod, stateful_set,
};
use crate::secrets;
use crate::silence::Silence;
use crate::tls::Certificates;
use fairlead_api::objects::{Mark, Permission};
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::api::{Api, ListParams};
use kube::{Client, ResourceExt};
use serde::de::{DeserializeOwned, IgnoredAny};
use std::collections::{BTreeSet, HashMap, HashSet};
use std::hash::Hash;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{Mutex, OnceCell};
use tokio::time::Instant;

/// How long a list is cached. All objects are checked at the same time, so one request serves them all.
const SHARED_FOR: Duration = Duration::from_secs(5);

/// The least time between two searches for the same broker, however many objects need it.
const SEARCH_EVERY: Duration = Duration::from_secs(1);

/// How long a password that the operator has written is assumed to be in effect. Each write costs the broker a key
/// derivation, so it is not repeated in every check.
const REWRITE_PASSWORDS_EVERY: Duration = Duration::from_mins(5);

/// Namespace and name of a BrokerCluster.
type ClusterKey = (String, String);

/// All known brokers.
pub struct Brokers {
    kubernetes: Client,
    known: Mutex<HashMap<ClusterKey, Arc<Search>>>,
    /// These outlive a search, for as long as a broker is probed.
    silences: Mutex<HashMap<SocketAddr, Weak<Silence>>>,
    /// These outlive a search too, for as long as a client of the cluster is in use.
    locks: Mutex<HashMap<ClusterKey, Weak<Locks>>>,
}

/// A search for a broker, and its result: the broker, or what is still missing.
struct Search {
    begun: Instant,
    found: OnceCell<Result<Arc<Broker>, String>>,
}

impl Search {
    fn is_old(&self) -> bool {
        self.begun.elapsed() >= SEARCH_EVERY
    }
}

/// A broker that was found.
pub struct Broker {
    /// The client of its HTTP API.
    pub client: BrokerClient,
    /// The lists of its objects.
    pub lists: Lists,
    /// Its certificates at the time when it was found, if it has TLS.
    pub tls: Option<Certificates>,
    /// The protocols other than AMQP whose ports its pod has.
    pub protocols: BTreeSet<Protocol>,
    /// Whether the last check has found no tenant, and nothing that a former one has left.
    pub has_no_tenants: AtomicBool,
    /// The users whose passwords it has received recently.
    pub written_passwords: WrittenPasswords,
    /// The UID of its pod.
    pod: Option<String>,
}

/// The users whose passwords were written recently. The API shows no passwords, so only another write undoes a change by
/// a restore, an import or an administrator. A new pod starts with an empty set.
#[derive(Default)]
pub struct WrittenPasswords(Mutex<Option<(Instant, HashSet<String>)>>);

impl WrittenPasswords {
    /// Whether the user's password need not be written again yet.
    pub async fn contains(&self, user: &str) -> bool {
        let mut written = self.0.lock().await;
        written.take_if(|(since, _)| since.elapsed() >= REWRITE_PASSWORDS_EVERY);
        written.as_ref().is_some_and(|(_, users)| users.contains(user))
    }

    /// Records that the broker has the user's current password.
    pub async fn insert(&self, user: &str) {
        let mut written = self.0.lock().await;
        written.get_or_insert_with(|| (Instant::now(), HashSet::new())).1.insert(user.to_owned());
    }
}

/// The lists of a broker's objects, each cached for some seconds.
pub struct Lists {
    pub vhosts: SharedList<FoundVhost>,
    pub exchanges: SharedList<FoundExchange>,
    pub queues: SharedList<FoundQueue>,
    pub bindings: SharedList<FoundBinding>,
    pub policies: SharedList<FoundPolicy>,
    pub bridges: SharedList<FoundBridge>,
    pub users: SharedList<FoundUser>,
    pub permissions: SharedList<Permission>,
    pub topic_permissions: SharedList<FoundTopicPermission>,
    pub vhost_limits: SharedList<FoundLimits>,
    pub user_limits: SharedList<FoundLimits>,
    pub marks: SharedList<Mark>,
}

/// A cached list with the time when it was read, or `None` inside if it is too long. If the broker did not
/// answer, its address and the error are cached, so that those who wait do not all run into the same timeout.
type CachedList<T> = Option<(Instant, Result<Option<Arc<Vec<T>>>, (String, String)>)>;

/// A list that is read once for everybody who needs it within some seconds.
pub struct SharedList<T> {
    path: &'static str,
    cached: Mutex<CachedList<T>>,
}

impl<T: Clone + DeserializeOwned> SharedList<T> {
    fn new(path: &'static str) -> Self {
        Self { path, cached: Mutex::new(None) }
    }

    /// Finds an object in the list. If the list is too long, the broker is asked for the object, which is at
    /// `path`.
    ///
    /// # Errors
    /// When the broker does not answer.
    pub async fn find(
        &self,
        client: &BrokerClient,
        path: &str,
        is: impl Fn(&T) -> bool,
    ) -> Result<Option<T>, Error> {
        if let Some(list) = self.read(client).await? {
            return Ok(list.iter().find(|one| is(one)).cloned());
        }
        Ok(match client.get(path).await? {
            ReadResult::Found(one) => Some(one),
            ReadResult::Missing | ReadResult::TooLarge => None,
        })
    }

    /// Returns the list. If it is too long, it returns the part at `path`.
    ///
    /// # Errors
    /// When the broker does not answer.
    pub async fn part(&self, client: &BrokerClient, path: &str) -> Result<Arc<Vec<T>>, Error> {
        if let Some(list) = self.read(client).await? {
            return Ok(list);
        }
        Ok(match client.get(path).await? {
            ReadResult::Found(part) => Arc::new(part),
            ReadResult::Missing | ReadResult::TooLarge => Arc::default(),
        })
    }

    /// Returns the list, unless it is too long or unreadable, or the broker does not have it.
    pub async fn read(&self, client: &BrokerClient) -> Result<Option<Arc<Vec<T>>>, Error> {
        let mut cached = self.cached.lock().await;
        let fresh = cached.take().filter(|(read_at, _)| read_at.elapsed() < SHARED_FOR);
        let (read_at, list) = match fresh {
            Some(fresh) => fresh,
            None => {
                let list = match client.shared_list(self.path).await {
                    Ok(list) => Ok(list.map(Arc::new)),
                    Err(Error::Unreachable { address, words }) => Err((address, words)),
                    Err(error) => return Err(error),
                };
                (Instant::now(), list)
            }
        };
        *cached = Some((read_at, list.clone()));
        list.map_err(|(address, words)| Error::Unreachable { address, words })
    }
}

impl Broker {
    /// Creates a broker with this client.
    pub fn new(client: BrokerClient) -> Self {
        let lists = Lists {
            vhosts: SharedList::new("/api/vhosts"),
            exchanges: SharedList::new("/api/exchanges"),
            queues: SharedList::new("/api/queues"),
            bindings: SharedList::new("/api/bindings"),
            policies: SharedList::new("/api/policies"),
            bridges: SharedList::new("/api/bridges"),
            users: SharedList::new("/api/users"),
            permissions: SharedList::new("/api/permissions"),
            topic_permissions: SharedList::new("/api/topic-permissions"),
            vhost_limits: SharedList::new("/api/vhost-limits"),
            user_limits: SharedList::new("/api/user-limits"),
            marks: SharedList::new("/api/owners"),
        };
        Self {
            client,
            lists,
            tls: None,
            protocols: BTreeSet::new(),
            has_no_tenants: false.into(),
            written_passwords: WrittenPasswords::default(),
            pod: None,
        }
    }
}

impl Brokers {
    /// Creates this without any broker.
    pub fn new(kubernetes: Client) -> Self {
        Self { kubernetes, known: Mutex::default(), silences: Mutex::default(), locks: Mutex::default() }
    }

    /// Returns the broker of a cluster.
    ///
    /// # Errors
    /// The broker has no pod or no login yet.
    pub async fn get(&self, namespace: &str, cluster: &str) -> Result<Arc<Broker>, Error> {
        let key = (namespace.to_owned(), cluster.to_owned());
        let search = {
            let mut known = self.known.lock().await;
            if known.get(&key).is_some_and(|last| last.is_old() && matches!(last.found.get(), Some(Err(_)))) {
                known.remove(&key);
            }
            let new = || Arc::new(Search { begun: Instant::now(), found: OnceCell::new() });
            Arc::clone(known.entry(key).or_insert_with(new))
        };
        let found = search.found.get_or_try_init(async || match self.find(namespace, cluster).await {
            Ok(broker) => Ok(Ok(broker)),
            Err(Error::Waiting(lack) | Error::Missing(lack)) => Ok(Err(lack)),
            Err(error) => Err(error),
        });
        found.await?.clone().map_err(Error::Waiting)
    }

    /// Sets the broker of a cluster, without a pod.
    #[cfg(test)]
    pub async fn add(&self, namespace: &str, cluster: &str, broker: Broker) {
        let key = (namespace.to_owned(), cluster.to_owned());
        let found = OnceCell::new_with(Some(Ok(Arc::new(broker))));
        self.known.lock().await.insert(key, Arc::new(Search { begun: Instant::now(), found }));
    }

    /// Lets the broker be searched for again, because its pod may have another address or its login another
    /// password.
    pub async fn forget(&self, namespace: &str, cluster: &str) {
        self.known.lock().await.remove(&(namespace.to_owned(), cluster.to_owned()));
    }

    /// Lets the broker be searched for again if it did not answer or refused the login, unless it was
    /// searched for only just now.
    pub async fn forget_after<T>(&self, namespace: &str, cluster: &str, outcome: &Result<T, Error>) {
        if outcome.as_ref().is_err_and(Error::is_broker_unavailable) {
            let (key, mut known) = ((namespace.to_owned(), cluster.to_owned()), self.known.lock().await);
            if known.get(&key).is_some_and(|last| last.is_old()) {
                known.remove(&key);
            }
        }
    }

    /// Lets a cluster's broker be searched for again if its pod no longer serves clients, or if it was found with
    /// other certificates than `tls`.
    pub async fn forget_if_stale(
        &self,
        cluster: &BrokerCluster,
        pods: &[Pod],
        tls: Option<&Option<Certificates>>,
    ) {
        let key = (cluster.namespace().unwrap_or_default(), cluster.name_any());
        let is_usable = |broker: &Arc<Broker>| {
            pods.iter().any(|pod| pod.metadata.uid == broker.pod && fields::serves(pod))
                && tls.is_none_or(|tls| *tls == broker.tls)
        };
        let mut known = self.known.lock().await;
        if known
            .get(&key)
            .and_then(|last| last.found.get())
            .is_some_and(|it| !it.as_ref().is_ok_and(is_usable))
        {
            known.remove(&key);
        }
    }

    async fn find(&self, namespace: &str, cluster: &str) -> Result<Arc<Broker>, Error> {
        let pods: Api<Pod> = Api::namespaced(self.kubernetes.clone(), namespace);
        let pods = pods.list(&ListParams::default().labels(&labels::selector(cluster))).await?;
        // A node that has not joined its cluster would report that the cluster's objects do not exist.
        let is_usable =
            |pod: &&Pod| address(pod).is_some() && (fields::serves(pod) || !member_pod::is_member(pod));
        let Some(pod) = pods.iter().find(is_usable) else {
            let lack = if pods.iter().any(member_pod::is_member) {
                "ready pod"
            } else {
                "pod with an IP address yet"
            };
            return Err(Error::Waiting(format!("BrokerCluster '{cluster}' has no {lack}")));
        };
        let broker = self.connect(cluster, pod).await?;
        if member_pod::is_member(pod) && !replicates(&broker.client).await? {
            return Err(Error::Waiting(format!("BrokerCluster '{cluster}' does not replicate queues yet")));
        }
        Ok(broker)
    }

    /// Returns the brokers that serve clients, each with the ordinal of its pod. Other steps report a failure to connect.
    pub async fn serving(&self, cluster: &str, pods: &[Pod]) -> Vec<(usize, Arc<Broker>)> {
        let mut brokers = Vec::new();
        for pod in pods.iter().filter(|pod| fields::serves(pod)) {
            brokers.extend(stateful_set::ordinal(&pod.name_any()).zip(self.connect(cluster, pod).await.ok()));
        }
        brokers
    }

    /// Returns the broker in one pod of a cluster.
    ///
    /// # Errors
    /// The pod has no address, or the cluster has no login or certificate yet.
    pub async fn connect(&self, cluster: &str, pod: &Pod) -> Result<Arc<Broker>, Error> {
        let namespace = &pod.namespace().unwrap_or_default();
        let address = address(pod)
            .ok_or_else(|| Error::Waiting(format!("pod '{}' has no IP address yet", pod.name_any())))?;
        let of_namespace: Api<Secret> = Api::namespaced(self.kubernetes.clone(), namespace);
        let secret = secrets::find(&of_namespace, &admin_secret::name(cluster), cluster).await?;
        let login = secret.as_ref().and_then(admin_secret::login).ok_or_else(|| {
            Error::Waiting(format!("Secret '{}' does not exist yet", admin_secret::name(cluster)))
        })?;
        let client = BrokerClient::new(address.to_string(), &login.user, &login.password)?
            .with_silence(shared(&self.silences, address).await)
            .with_locks(shared(&self.locks, (namespace.clone(), cluster.to_owned())).await);
        let protocols = stateful_set::protocols(pod);
        let Some(secret) = stateful_set::tls_secret(pod) else {
            return Ok(Arc::new(Broker { protocols, pod: pod.uid(), ..Broker::new(client) }));
        };
        let tls = Certificates::read(&self.kubernetes, namespace, secret).await?;
        let client = client.with_tls(tls.client_config(&client_service::host(namespace, cluster))?);
        Ok(Arc::new(Broker { tls: Some(tls), protocols, pod: pod.uid(), ..Broker::new(client) }))
    }
}

/// Returns the value that is still in use for a key, or else a new one.
async fn shared<K: Eq + Hash, V: Default>(values: &Mutex<HashMap<K, Weak<V>>>, key: K) -> Arc<V> {
    let mut values = values.lock().await;
    values.retain(|_, value| value.strong_count() > 0);
    let value = values.get(&key).and_then(Weak::upgrade).unwrap_or_default();
    values.insert(key, Arc::downgrade(&value));
    value
}

/// Whether a cluster has its groups. Two of three nodes can be ready before that, and a queue that is declared
/// through them stays unreplicated.
async fn replicates(client: &BrokerClient) -> Result<bool, Error> {
    #[derive(serde::Deserialize)]
    struct Cluster {
        groups: Vec<IgnoredAny>,
    }
    // As `Waiting`, a failure is shared by all objects that need the broker.
    let found = client.get("/api/cluster").await.map_err(|error| Error::Waiting(error.to_string()))?;
    Ok(matches!(found, ReadResult::Found(Cluster { groups }) if !groups.is_empty()))
}

/// The address of a pod's HTTP API, unless the pod is being deleted.
fn address(pod: &Pod) -> Option<SocketAddr> {
    if pod.metadata.deletion_timestamp.is_some() {
        return None;
    }
    let ip: IpAddr = pod.status.as_ref()?.pod_ip.as_ref()?.parse().ok()?;
    Some(SocketAddr::new(ip, if stateful_set::tls_secret(pod).is_some() { HTTPS_PORT } else { HTTP_PORT }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[tokio::test(start_paused = true)]
    async fn a_password_is_written_again_after_five_minutes() {
        let written = WrittenPasswords::default();
        for _ in 0..2 {
            assert!(!written.contains("app").await);
            written.insert("app").await;
            tokio::time::advance(Duration::from_secs(299)).await;
            assert!(written.contains("app").await && !written.contains("other").await);
            tokio::time::advance(Duration::from_secs(1)).await;
        }
    }

    #[tokio::test]
    async fn an_unresponsive_broker_is_asked_once_for_all_callers() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let client = BrokerClient::new(address.clone(), "a", "b").unwrap();
        let queues: SharedList<FoundQueue> = SharedList::new("/api/queues");
        let hang_up = async { drop(listener.accept().await.unwrap()) };
        let (first, ()) = futures::join!(queues.read(&client), hang_up);
        let second = queues.read(&client).await;
        assert!(listener.accept().now_or_never().is_none(), "it was asked again");
        for outcome in [first, second] {
            let Err(Error::Unreachable { address: asked, .. }) = outcome else { panic!("{outcome:?}") };
            assert_eq!(asked, address);
        }
    }

    #[tokio::test]
    async fn one_object_is_requested_if_the_list_is_too_long_or_unreadable() {
        expect_a_request_for_one_object(" ".repeat(5 << 20)).await;
        expect_a_request_for_one_object(r#"[{"name":7}]"#.into()).await;
    }

    async fn expect_a_request_for_one_object(list: String) {
        let one = r#"{"name":"/v","description":"asked"}"#;
        let broker = axum::Router::new()
            .route("/api/vhosts", axum::routing::get(async move || list.clone()))
            .route("/api/vhosts/{name}", axum::routing::get(async move || one));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = BrokerClient::new(listener.local_addr().unwrap().to_string(), "a", "b").unwrap();
        let vhosts: SharedList<FoundVhost> = SharedList::new("/api/vhosts");
        let found = tokio::select! {
            found = vhosts.find(&client, "/api/vhosts/%2Fv", |vhost| vhost.name == "/v") => found.unwrap().unwrap(),
            ended = axum::serve(listener, broker) => panic!("the server has ended: {ended:?}"),
        };
        assert_eq!(found.description, "asked");
    }

    #[tokio::test(start_paused = true)]
    async fn a_broker_without_a_pod_is_searched_for_once_for_all_callers() {
        let requests = Arc::new(std::sync::atomic::AtomicUsize::new(0));
        let seen = Arc::clone(&requests);
        let kubernetes = axum::Router::new().fallback(async move || {
            seen.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
            r#"{"metadata":{},"items":[]}"#
        });
        let brokers = Brokers::new(Client::new(kubernetes, "shop"));
        for _ in 0..3 {
            let outcome = brokers.get("shop", "broker").await;
            brokers.forget_after("shop", "broker", &outcome).await;
            let Err(error) = outcome else { panic!("there is none") };
            assert_eq!(error.to_string(), "BrokerCluster 'broker' has no pod with an IP address yet");
        }
        assert_eq!(requests.load(std::sync::atomic::Ordering::Relaxed), 1);
    }
}
