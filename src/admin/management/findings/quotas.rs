//! The virtual hosts that have reached one of their limits.

use super::kinds::Code;
use super::tracker::{Object, Symptom};
use crate::AppState;
use fairlead_engine::access::Limit;
use fairlead_engine::administration::ReachedLimit;

pub(super) fn symptoms(state: &AppState) -> Vec<Symptom> {
    let mut reached = state.administration.reached_limits();
    // A limit of 0 closes a virtual host on purpose.
    reached.retain(|it| it.value > 0);
    let of_host = |limits: &[ReachedLimit]| {
        let object = Object::new("vhost", &limits[0].vhost, &limits[0].vhost);
        let evidence = Vec::from_iter(limits.iter().map(|it| (it.limit.name(), it.used)));
        Symptom::new(
            Code::QuotaReached,
            object,
            Vec::from_iter(limits.iter().map(describe)).join(" "),
            &evidence,
        )
    };
    reached.chunk_by(|left, right| left.vhost == right.vhost).map(of_host).collect()
}

fn describe(ReachedLimit { limit, value, .. }: &ReachedLimit) -> String {
    let refused = match limit {
        Limit::Connections => "New connections",
        Limit::Channels => "New channels",
        Limit::Queues => "New queues",
        Limit::Bytes | Limit::StoredBytes | Limit::PublishRate => "Publishes",
    };
    format!("{refused} are refused, because {} ({value}) is reached.", limit.name())
}
