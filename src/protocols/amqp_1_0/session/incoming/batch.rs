//! The publishes of one read buffer.

use crate::nodes::Route;
use fairlead_kernel::Overlay;
use fairlead_kernel::session::Publish;
use std::sync::Arc;

/// Publishes that borrow their messages from the read buffer. Their exchanges and keys are not in that buffer, because
/// they belong to the links, so they are filled in when the batch is published.
#[derive(Debug, Default)]
pub struct Batch<'a> {
    pub(crate) publishes: Vec<Publish<'a>>,
    /// Each route, with the index of its first publish.
    routes: Vec<(usize, Arc<Route>)>,
    /// The overlays that hold origin ids, each with the index of its publish.
    pub(super) overlays: Vec<(usize, Overlay)>,
}

impl Batch<'_> {
    /// Sets the route of the publishes that are added next.
    #[inline]
    pub(super) fn set_route(&mut self, route: &Arc<Route>) {
        if !self.routes.last().is_some_and(|(_, last)| Arc::ptr_eq(last, route)) {
            self.routes.push((self.publishes.len(), Arc::clone(route)));
        }
    }

    pub(crate) fn drain(&mut self, publish: impl FnOnce(&mut [Publish<'_>])) {
        let mut publishes: Vec<Publish<'_>> = std::mem::take(&mut self.publishes);
        let mut end = publishes.len();
        for (start, route) in self.routes.iter().rev() {
            for Publish { message, .. } in &mut publishes[*start..end] {
                message.exchange = &route.exchange;
                message.routing_key = route.key.as_deref().unwrap_or(message.routing_key);
            }
            end = *start;
        }
        for (index, overlay) in &self.overlays {
            publishes[*index].message.overlay = Some(overlay);
        }
        publish(&mut publishes);
        // Collecting nothing keeps the allocation, and ends the borrow of the routes.
        self.publishes = publishes.into_iter().map_while(|_| None).collect();
        self.routes.clear();
        self.overlays.clear();
    }
}
