//! Watches Kubernetes objects with a minimal cache. The client drops annotations and managed fields. For Secrets, only
//! the metadata is cached, and only if the Secret has Fairlead's label.

use super::{Changes, Watched, merged_watches};
use crate::context::{Context, Guarded};
use crate::kubernetes::budget::Budget;
use crate::resources::labels;
use crate::scope::Scope;
use futures::channel::mpsc;
use futures::stream::select_all;
use futures::{Stream, StreamExt};
use k8s_openapi::api::core::v1::Secret;
use kube::api::Api;
use kube::core::PartialObjectMeta;
use kube::runtime::WatchStreamExt;

use kube::Client;
use kube::runtime::reflector::{self, Store};
use kube::runtime::watcher::{self, Event, watcher};
use std::sync::Arc;
use tracing::warn;

/// How many changes the second stream of `duplicate` may lag behind.
const DUPLICATE_CAPACITY: usize = 256;
/// The API server ends a request after 60 s, and the list then begins again. The default of 500 objects can exceed that
/// time if they are large.
const PAGE_SIZE: u32 = 50;

/// Logs the errors of a watch, which is tried again less and less often. A controller that saw an error would pause
/// all its watches, including those of other namespaces.
fn without_errors<K: Watched>(
    changes: impl Stream<Item = Result<K, watcher::Error>> + Send + 'static,
) -> Changes<K> {
    let is_change = |change: &Result<K, watcher::Error>| {
        let kind = &*K::kind(&());
        match change {
            Ok(_) => {}
            Err(watcher::Error::InitialListFailed(kube::Error::Api(status))) if status.code == 404 => {
                warn!(kind, "the CRD is not installed: install the chart charts/fairlead-crds");
            }
            Err(error) => warn!(kind, %error, "watch failed"),
        }
        std::future::ready(change.is_ok())
    };
    changes.filter(is_change).boxed()
}

/// Watches all objects of a kind.
pub fn objects<K>(
    client: &Client,
    scope: &Scope,
    budget: &Arc<Budget>,
) -> (Store<Guarded<K>>, Changes<Guarded<K>>)
where
    K: Watched,
{
    let (store, events) = cache(scope.apis::<Guarded<K>>(client), &watcher::Config::default(), Some(budget));
    (store, without_errors(events.applied_objects()))
}

/// Watches the Secrets with the label of a cluster, including their deletions.
pub fn secrets(
    client: &Client,
    scope: &Scope,
) -> (Store<PartialObjectMeta<Secret>>, Changes<PartialObjectMeta<Secret>>) {
    let (store, events) =
        cache(scope.apis(client), &watcher::Config::default().labels(labels::CLUSTER), None);
    (store, without_errors(events.touched_objects()))
}

/// Lets two controllers share a watch. A second watch could wake a controller before the cache has the change.
///
/// The second stream never delays the first. It loses changes if it lags, and the periodic check then finds them.
pub fn duplicate<K: Watched>(changes: Changes<K>) -> (Changes<K>, Changes<K>) {
    let (mut sender, receiver) = mpsc::channel(DUPLICATE_CAPACITY);
    let first = changes.inspect(move |change| {
        if let Ok(object) = change {
            sender.try_send(object.clone()).ok();
        }
    });
    (first.boxed(), receiver.map(Ok).boxed())
}

/// Watches the metadata of objects, including their deletions, without a cache.
pub fn metadata<K: Watched>(context: &Context, config: &watcher::Config) -> Changes<PartialObjectMeta<K>> {
    let watch =
        |api| watcher(api, config.clone().page_size(PAGE_SIZE)).default_backoff().touched_objects().boxed();
    without_errors(select_all(context.options.scope.apis(&context.watches).into_iter().map(watch)))
}

/// Keeps the objects of one or several watches in one store.
fn cache<K: Watched>(
    apis: Vec<Api<K>>,
    config: &watcher::Config,
    budget: Option<&Arc<Budget>>,
) -> (Store<K>, Changes<Event<K>>) {
    let (store, writer) = reflector::store();
    let watch = |api: Api<K>| {
        let (namespace, budget) = (api.namespace().map(ToOwned::to_owned), budget.cloned());
        let name = namespace.clone().unwrap_or_default();
        // The watcher requests its list only after this event.
        let events =
            watcher(api, config.clone().page_size(PAGE_SIZE)).default_backoff().inspect(move |event| {
                if let (Ok(Event::Init), Some(budget)) = (event, &budget) {
                    budget.reset(&K::kind(&()), namespace.as_deref());
                }
            });
        (name, events.boxed())
    };
    let mut watches: Vec<_> = apis.into_iter().map(watch).collect();
    let events = match watches.len() {
        1 => watches.remove(0).1.reflect(writer).boxed(),
        _ => merged_watches::merge(watches, writer),
    };
    (store, events)
}
