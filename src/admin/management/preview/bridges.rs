//! Finds the bridges that an action ends or leaves without a route, and counts the messages in their buffer queues.

use super::routing::{Reach, Routing};
use super::{Forecast, Mode, OrPreview};
use crate::AppState;
use crate::answers::Answer;
use fairlead_api::preview::PreviewedQueue;
use fairlead_bridge::pump::{Job, RouteFilter};
use fairlead_bridge::route::{Place, Source, Target};
use fairlead_bridge::service::Observed;
use fairlead_engine::report::QueueIndex;
use fairlead_kernel::QueueId;
use fairlead_kernel::topology::Topology;
use std::cell::OnceCell;
use std::sync::Arc;

/// A bridge publishes like a client, so no queue is excluded from its targets as a cycle.
const NO_QUEUE: QueueId = QueueId(u64::MAX);

/// The bridges that end if a virtual host gets this topology, or with `None`, if it is deleted.
pub(super) fn ended<'a>(
    state: &AppState,
    bridges: &'a [Observed],
    vhost: &str,
    after: Option<&Topology>,
) -> Vec<&'a Observed> {
    let links = OnceCell::new();
    let ends = |observed: &&Observed| {
        let (key, Some(after)) = (&observed.bridge.key, after) else { return true };
        observed.bridge.link.is_some()
            && !links.get_or_init(|| state.options.bridges.links_with(&key.0, after)).contains(key)
    };
    bridges.iter().filter(|it| *it.bridge.key.0 == *vhost).filter(ends).collect()
}

/// The bridges whose copies may become unroutable in a virtual host. Only those messages are dropped: a bridge parks
/// the messages that it moves, and waits for a missing target.
pub(super) fn cut_off<'a>(
    state: &AppState,
    bridges: &'a [Observed],
    before: &QueueIndex,
    after: &Topology,
) -> Vec<&'a Observed> {
    let readers = *state.broker.readers();
    let (old, new) = (Routing::new(before.topology(), readers), Routing::new(after, readers));
    let is_cut = |observed: &&Observed| {
        let Ok(route) = &observed.bridge.route else { return false };
        let (Source::Exchange(source), Place::Local(vhost), Target::Exchange { name, key }) =
            (&route.source, &route.to, &route.target)
        else {
            return false;
        };
        let exchange = name.as_deref().unwrap_or(&source.name);
        if **vhost != **before.vhost() || after.exchange(exchange).is_none() {
            return false;
        }
        let route = Some((exchange, key.as_deref()));
        match (old.follow(NO_QUEUE, route), new.follow(NO_QUEUE, route)) {
            (Reach::Unknown, Reach::Unknown) => old.loses_path(&new, NO_QUEUE, exchange),
            (old_reach, new_reach) => new_reach < old_reach,
        }
    };
    bridges.iter().filter(is_cut).collect()
}

/// The place and the name of a bridge's source or buffer queue. `None` if the bridge cannot run.
pub(crate) fn source_queue<'a>(state: &AppState, observed: &'a Observed) -> Option<(&'a Place, String)> {
    let (route, identity) = (observed.bridge.route.as_ref().ok()?, state.options.bridges.identity()?);
    let key = observed.bridge.key.clone();
    let job = Job { key, identity, route: Arc::clone(route), skipped: RouteFilter::default() };
    Some((&route.from, job.source_queue()))
}

/// Previews the deletion of one bridge, and executes `deletion` unless this is a dry run.
pub(crate) async fn delete<T>(
    state: &AppState,
    mode: &Mode,
    observed: Observed,
    deletion: impl Future<Output = Answer<T>>,
) -> Answer<OrPreview<T>> {
    let observed = Arc::new(observed);
    let preview = move |mut forecast: Forecast| {
        forecast.end_bridge(&observed);
        Ok(forecast.finish(&[format!("{:?}", observed.bridge.key).as_bytes()], None))
    };
    mode.execute(state, preview, deletion).await
}

/// Only the losses of a queue that a bridge connects to `vhost`, for a caller who may not know the queue.
pub(super) fn without_identity(queue: &PreviewedQueue, vhost: &Arc<str>) -> PreviewedQueue {
    PreviewedQueue {
        vhost: Arc::clone(vhost),
        name: "(in another virtual host)".into(),
        would_lose: queue.would_lose,
        would_dead_letter: queue.would_dead_letter,
        uncounted: queue.uncounted,
        ..PreviewedQueue::default()
    }
}

/// The messages in a bridge's source or buffer, as the bridge has counted them. `None` while it is not connected.
pub(crate) fn buffered(Observed { status, .. }: &Observed) -> Option<u64> {
    status.backlog.map(|ready| ready.saturating_add(status.unconfirmed + status.held))
}
