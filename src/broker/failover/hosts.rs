//! Builds the list of URLs for clients from the addresses that the nodes advertise.

use crate::config::{ADVERTISED_MAX, is_client_address};
use fairlead_cluster::MAX_NODES;

/// The list as this node's clients should see it.
pub(super) struct Hosts {
    own: Option<String>,
    /// The number of configured nodes.
    members: usize,
    /// The other nodes of the previous list.
    others: Vec<String>,
}

impl Hosts {
    pub(super) fn new(own: &[String], members: usize) -> Hosts {
        Hosts { own: url(own), members, others: Vec::new() }
    }

    /// Returns one URL for each node.
    ///
    /// This node comes first, because the JMS client keeps its position in the list and fails if the list
    /// becomes shorter than that. Each node continues with its successor, so that clients of different nodes
    /// prefer different replacements.
    pub(super) fn update(&mut self, nodes: &[Vec<String>]) -> Vec<String> {
        let mut others: Vec<String> = nodes.iter().filter_map(|addresses| url(addresses)).collect();
        others.sort();
        let successor = others.partition_point(|url| Some(url) < self.own.as_ref());
        others.rotate_left(successor);
        let own = (!others.is_empty() && others.first() == self.own.as_ref()).then(|| others.remove(0));
        // Without a majority, this node may be the one that is partitioned. Its clients then need exactly the
        // nodes that it has lost.
        if others.len() < self.members / 2 {
            others.append(&mut self.others);
        }
        self.others.clear();
        for url in others {
            if !self.others.contains(&url) && Some(&url) != own.as_ref() && self.others.len() < MAX_NODES {
                self.others.push(url);
            }
        }
        own.into_iter().chain(self.others.iter().cloned()).collect()
    }
}

/// The URL of one node. Addresses come from other nodes, so they are checked and limited again.
fn url(addresses: &[String]) -> Option<String> {
    let valid = addresses.iter().map(String::as_str).filter(|address| is_client_address(address));
    let valid: Vec<&str> = valid.take(ADVERTISED_MAX).collect();
    (!valid.is_empty()).then(|| format!("amqp:{}", valid.join(",")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(host: char) -> Vec<String> {
        vec![format!("tcp:{host}:1")]
    }

    /// Each letter stands for a node.
    fn update(hosts: &mut Hosts, nodes: &str) -> String {
        let urls = hosts.update(&nodes.chars().map(addresses).collect::<Vec<_>>());
        urls.iter().map(|url| url.trim_start_matches("amqp:tcp:").trim_end_matches(":1")).collect()
    }

    #[test]
    fn this_node_comes_first_until_it_drains() {
        let mut hosts = Hosts::new(&addresses('b'), 3);
        assert_eq!(update(&mut hosts, "abc"), "bca");
        assert_eq!(update(&mut hosts, "ab"), "ba");
        assert_eq!(update(&mut hosts, "ac"), "ca");
    }

    #[test]
    fn a_node_without_a_majority_keeps_the_nodes_that_it_has_lost() {
        let mut hosts = Hosts::new(&addresses('a'), 5);
        assert_eq!(update(&mut hosts, "abcde"), "abcde");
        assert_eq!(update(&mut hosts, "abd"), "abd");
        assert_eq!(update(&mut hosts, "ab"), "abd");
        assert_eq!(update(&mut hosts, "a"), "abd");
        assert_eq!(update(&mut hosts, "ace"), "ace");
    }

    #[test]
    fn a_shared_address_is_listed_once() {
        assert_eq!(update(&mut Hosts::new(&addresses('a'), 3), "aaa"), "a");
    }

    #[test]
    fn a_url_has_only_valid_addresses() {
        let addresses = ["tcp:a:1", "tcp:a,b:1", "ssl:a:2"].map(String::from);
        assert_eq!(url(&addresses).unwrap(), "amqp:tcp:a:1,ssl:a:2");
        assert_eq!(url(&addresses[1..2]), None);
    }
}
