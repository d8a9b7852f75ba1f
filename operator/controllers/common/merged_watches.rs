//! Combines the watches of several namespaces. A watch that starts again lists all its objects, and a store would
//! take that list for the objects of all namespaces.

use super::{Changes, Watched};
use futures::StreamExt;
use futures::stream::{iter, select_all};
use kube::ResourceExt;
use kube::runtime::reflector::store::Writer;
use kube::runtime::watcher::{Error, Event};
use std::collections::{HashMap, HashSet};

/// Writes the events of all watches to one store. The result has only the events `Apply` and `Delete`.
pub fn merge<K: Watched>(watches: Vec<(String, Changes<Event<K>>)>, writer: Writer<K>) -> Changes<Event<K>> {
    let awaited = watches.iter().map(|(namespace, _)| namespace.clone()).collect();
    let mut merger = Merger { writer, lists: HashMap::new(), awaited };
    let named = |(namespace, events): (String, Changes<Event<K>>)| {
        events.map(move |event| (namespace.clone(), event))
    };
    select_all(watches.into_iter().map(named))
        .flat_map(move |(namespace, event)| iter(merger.handle(namespace, event)))
        .boxed()
}

struct Merger<K: Watched> {
    writer: Writer<K>,
    /// The lists that are being read, by namespace.
    lists: HashMap<String, Vec<K>>,
    /// The namespaces whose first list has neither arrived nor failed. One that fails must not block the others.
    awaited: HashSet<String>,
}

impl<K: Watched> Merger<K> {
    fn handle(&mut self, namespace: String, event: Result<Event<K>, Error>) -> Vec<Result<Event<K>, Error>> {
        let events = match event {
            Ok(Event::Init) => {
                self.lists.remove(&namespace);
                return Vec::new();
            }
            Ok(Event::InitApply(object)) => {
                self.lists.entry(namespace).or_default().push(object);
                return Vec::new();
            }
            Ok(Event::InitDone) => self.changes_of_list(&namespace),
            event => vec![event],
        };
        events.iter().flatten().for_each(|event| self.writer.apply_watcher_event(event));
        if self.awaited.remove(&namespace) && self.awaited.is_empty() {
            self.mark_ready();
        }
        events
    }

    fn changes_of_list(&mut self, namespace: &str) -> Vec<Result<Event<K>, Error>> {
        let list = self.lists.remove(namespace).unwrap_or_default();
        let names: HashSet<String> = list.iter().map(ResourceExt::name_any).collect();
        let is_gone = |object: &K| {
            object.meta().namespace.as_deref() == Some(namespace) && !names.contains(&object.name_any())
        };
        let stored = self.writer.as_reader().state();
        let gone =
            stored.iter().filter(|object| is_gone(object)).map(|object| Event::Delete(K::clone(object)));
        gone.chain(list.into_iter().map(Event::Apply)).map(Ok).collect()
    }

    /// Controllers wait until their store has seen one complete list.
    fn mark_ready(&mut self) {
        let objects =
            self.writer.as_reader().state().into_iter().map(|object| Event::InitApply(K::clone(&object)));
        for event in [Event::Init].into_iter().chain(objects).chain([Event::InitDone]) {
            self.writer.apply_watcher_event(&event);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use k8s_openapi::api::core::v1::Pod;
    use kube::runtime::reflector;
    use serde_json::json;

    #[test]
    fn a_new_list_replaces_only_the_objects_of_its_namespace() {
        let (store, writer) = reflector::store::<Pod>();
        let awaited = ["a", "b", "forbidden"].map(String::from).into();
        let mut merger = Merger { writer, lists: HashMap::new(), awaited };
        let mut list = |namespace: &str, names: &[&str]| {
            let pod = |name| {
                serde_json::from_value(json!({ "metadata": { "name": name, "namespace": namespace } }))
                    .unwrap()
            };
            let objects = names.iter().map(|name| Event::InitApply(pod(name)));
            for event in [Event::Init].into_iter().chain(objects).chain([Event::InitDone]) {
                merger.handle(namespace.into(), Ok(event));
            }
        };
        list("a", &["1", "2"]);
        list("b", &["3"]);
        list("a", &["2", "4"]);
        assert!(store.wait_until_ready().now_or_never().is_none());
        merger.handle("forbidden".into(), Err(Error::NoResourceVersion));
        assert!(store.wait_until_ready().now_or_never().is_some());
        let names: HashSet<String> = store.state().iter().map(|pod| pod.name_any()).collect();
        assert_eq!(names, ["2", "3", "4"].map(String::from).into());
    }
}
