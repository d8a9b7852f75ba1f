//! The state of Qpid's links. A link has no connection of its own, so one without a running route is tested on demand.

use super::{Bridges, Listed};
use crate::definition::qpid::{Link, LinkRoute};
use crate::definition::{Component, from_json};
use crate::ends::Dialer;
use crate::pump::end::{Connector, Role};
use crate::pump::{Job, Key, RouteFilter, State};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// How long the result of a test is reused. This bounds the connections that queries can cause.
const RESULT_LIFETIME: Duration = Duration::from_secs(1);
/// How long a query waits for tests.
const WAIT: Duration = Duration::from_millis(500);

/// Whether the broker of a link can be reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LinkState {
    /// A test is in progress.
    Connecting,
    /// A login has succeeded.
    Operational,
    /// The last test has failed, for this reason.
    Failed(String),
}

/// Tests links, and remembers the results for a moment.
pub struct LinkMonitor {
    bridges: Arc<Bridges>,
    /// A test counts for as long as its sender lives.
    tests: Mutex<BTreeMap<Key, watch::Receiver<LinkState>>>,
}

impl LinkMonitor {
    /// Creates a monitor that has tested nothing yet.
    #[must_use]
    pub fn new(bridges: Arc<Bridges>) -> LinkMonitor {
        LinkMonitor { bridges, tests: Mutex::default() }
    }

    /// The links of a virtual host with their states.
    pub async fn links(&self, vhost: &str) -> Vec<(Listed, LinkState)> {
        let mut links = self.bridges.definitions.list(Component::QpidLink, false);
        links.retain(|link| *link.key.0 == *vhost);
        let in_use = if links.is_empty() { BTreeSet::new() } else { self.links_in_use(vhost).await };
        self.tests.lock().retain(|_, test| test.has_changed().is_ok());
        let tests: Vec<_> =
            links.iter().map(|link| (!in_use.contains(&*link.key.1)).then(|| self.test(&link.key))).collect();
        let (deadline, mut states) = (Instant::now() + WAIT, Vec::new());
        for test in tests {
            let Some(mut test) = test else {
                states.push(LinkState::Operational);
                continue;
            };
            let result = timeout_at(deadline, test.wait_for(|state| *state != LinkState::Connecting)).await;
            states
                .push(result.ok().and_then(Result::ok).map_or(LinkState::Connecting, |state| state.clone()));
        }
        links.into_iter().zip(states).collect()
    }

    async fn links_in_use(&self, vhost: &str) -> BTreeSet<String> {
        let observed = self.bridges.observe().await.into_iter();
        let running = observed.filter(|it| {
            *it.bridge.key.0 == *vhost && matches!(it.status.state, State::Running | State::Blocked)
        });
        let routes = running.filter(|it| matches!(it.bridge.record, Some((Component::QpidRoute, _))));
        routes
            .filter_map(|it| from_json::<LinkRoute>(&it.bridge.definition).ok())
            .map(|route| route.link)
            .collect()
    }

    fn test(&self, key: &Key) -> watch::Receiver<LinkState> {
        let start = || {
            let ((state, test), bridges, key) =
                (watch::channel(LinkState::Connecting), Arc::clone(&self.bridges), key.clone());
            tokio::spawn(async move {
                state.send_replace(
                    log_in(&bridges, key).await.map_or_else(LinkState::Failed, |()| LinkState::Operational),
                );
                sleep(RESULT_LIFETIME).await;
            });
            test
        };
        self.tests.lock().entry(key.clone()).or_insert_with(start).clone()
    }
}

async fn log_in(bridges: &Bridges, key: Key) -> Result<(), String> {
    let Bridges { broker, definitions, .. } = bridges;
    if bridges.has_hold(Component::QpidLink, &key) {
        return Err(
            "paused by a restore; resume one of its routes, or delete the link and add it again".to_owned()
        );
    }
    let (record, _) = definitions.find(Component::QpidLink, &key).ok_or("the link was closed")?;
    let link = from_json::<Link>(&definitions.reveal(Component::QpidLink, &key, &record)?)?;
    // Only the route's remote is used.
    let route = LinkRoute { src: "test".to_owned(), src_is_queue: true, ..LinkRoute::default() }
        .route(&key.0, &link)?;
    let (grant, identity) = (
        super::owner::grant(&record.owner, broker, &bridges.settings.load(), &key.0)?,
        bridges.identity().ok_or("the node has not joined its cluster")?,
    );
    let job = Arc::new(Job { key, identity, route: Arc::new(route), skipped: RouteFilter::default() });
    let dialer = Dialer { broker: Arc::clone(broker), job, grant, settings: bridges.settings.clone() };
    let mut end = dialer
        .connect(&dialer.job.route.from, Role::Source, 0)
        .await
        .map_err(|failure| failure.to_string())?;
    // The login has succeeded, whether or not the peer answers the close.
    let _ = timeout(WAIT, poll_fn(|context| end.poll_close(context, broker.clock().now()))).await;
    Ok(())
}
