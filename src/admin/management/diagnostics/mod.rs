//! Read-only routes that explain how a broker is set up and what a change would do.
//!
//! - `topology`: a bounded graph of a virtual host, built from the `links` between its objects.
//! - `traffic`: sums over the queues of all nodes.
//! - `discards`: the account of discarded messages.
//! - `explain`: the steps of a route.
//! - `search`: finds objects of any kind by name.
//! - `preview`: the effect that a policy would have.
//! - `settings`: the settings in effect for a queue, with their sources.
//! - `ties`: the policies that are overruled at equal priority.

pub(crate) mod discards;
pub(crate) mod explain;
mod links;
mod preview;
mod search;
pub(crate) mod settings;
pub(crate) mod ties;
mod topology;
mod traffic;

use crate::access::Guard;
use crate::openapi::Routes;

pub(crate) fn add(routes: &mut Routes) {
    routes.get(
        Guard::Read,
        &["/api/topology/{vhost}"],
        topology::show,
        "Show how exchanges, queues and consumers are connected",
    );
    routes.get(
        Guard::Read,
        &["/api/traffic", "/api/traffic/{vhost}"],
        traffic::show,
        "Show the sums over all queues",
    );
    routes.get(
        Guard::Read,
        &["/api/discards", "/api/discards/{vhost}"],
        discards::show,
        "Count the discarded messages by reason",
    );
    routes.get(Guard::Read, &["/api/search"], search::search, "Find objects of any kind by name");
    routes.post(
        Guard::SetPolicies,
        &["/api/policies/{vhost}/{name}/preview"],
        preview::policy,
        "Show what a policy would change",
    );
    routes.post(
        Guard::Administer,
        &["/api/operator-policies/{vhost}/{name}/preview"],
        preview::operator_policy,
        "Show what an operator policy would change",
    );
}
