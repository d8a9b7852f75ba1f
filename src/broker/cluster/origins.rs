//! The addresses that other nodes have recently connected from. They stand in for names that DNS does not
//! resolve correctly yet.

use fairlead_cluster::MAX_NODES;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Longer than the usual lifetime of a cached DNS record. Later, the address may belong to another machine.
const USABLE_FOR: Duration = Duration::from_mins(2);

/// The origin's IP address with the configured port, by the configured `HOST:PORT`.
#[derive(Default)]
pub(super) struct Origins(Mutex<BTreeMap<String, (SocketAddr, Instant)>>);

impl Origins {
    pub(super) fn note(&self, address: &str, origin: &str, now: Instant) {
        let is_name = address.parse::<SocketAddr>().is_err();
        let port = address.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
        let (true, Some(port), Ok(origin)) = (is_name, port, origin.parse::<SocketAddr>()) else { return };
        let mut origins = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        origins.retain(|known, (_, since)| known != address && now < *since + USABLE_FOR);
        if origins.len() < 2 * MAX_NODES {
            origins.insert(address.to_owned(), (SocketAddr::new(origin.ip().to_canonical(), port), now));
        }
    }

    pub(super) fn recent(&self, address: &str, now: Instant) -> Option<SocketAddr> {
        let origins = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        origins.get(address).filter(|(_, since)| now < *since + USABLE_FOR).map(|(origin, _)| *origin)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_origin_replaces_only_a_name_and_only_for_a_while() {
        let (origins, now) = (Origins::default(), Instant::now());
        origins.note("mq-1.mq:5680", "[::ffff:127.0.0.7]:40000", now);
        origins.note("127.0.0.8:5680", "127.0.0.9:40000", now);
        assert_eq!(origins.recent("mq-1.mq:5680", now), "127.0.0.7:5680".parse().ok());
        assert_eq!(origins.recent("mq-1.mq:5680", now + USABLE_FOR), None);
        assert_eq!(origins.recent("127.0.0.8:5680", now), None);
    }
}
