//! Finds the bridges that an action ends, and counts the messages that are lost with their buffer queues.

use super::report::summarise;
use crate::AppState;
use fairlead_api::preview::{Preview, PreviewedBridge};
use fairlead_bridge::service::Observed;
use fairlead_kernel::topology::Topology;
use std::cell::OnceCell;
use std::sync::Arc;

/// The bridges that end if a virtual host gets this topology, or with `None`, if it is deleted.
pub(super) fn ended(
    state: &AppState,
    bridges: &[Observed],
    vhost: &str,
    after: Option<&Topology>,
) -> Vec<PreviewedBridge> {
    let links = OnceCell::new();
    let ends = |observed: &&Observed| {
        let (key, Some(after)) = (&observed.bridge.key, after) else { return true };
        observed.bridge.link.is_some()
            && !links.get_or_init(|| state.options.bridges.links_with(&key.0, after)).contains(key)
    };
    bridges
        .iter()
        .filter(|it| *it.bridge.key.0 == *vhost)
        .filter(ends)
        .map(|it| describe(state, it))
        .collect()
}

/// Previews the deletion of one bridge.
pub(crate) fn preview_deletion(state: &AppState, observed: &Observed) -> Preview {
    let request = format!("{:?}", observed.bridge.key);
    summarise(&[request.as_bytes()], Vec::new(), Vec::new(), vec![describe(state, observed)])
}

fn describe(state: &AppState, Observed { bridge, status, .. }: &Observed) -> PreviewedBridge {
    let buffered = status.backlog.map(|ready| ready.saturating_add(status.unconfirmed + status.held));
    PreviewedBridge {
        vhost: Arc::clone(&bridge.key.0),
        name: Arc::clone(&bridge.key.1),
        would_lose: if state.options.bridges.deletes_buffer(bridge) { buffered } else { Some(0) },
    }
}
