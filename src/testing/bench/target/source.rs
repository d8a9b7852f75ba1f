//! Where a target comes from, and how it is found or started with all its nodes.

use super::{FairleadBinary, Replicas, Target};
use crate::cluster::{self, REPLICAS, RabbitMq, SecondNode};
use crate::error::Error;
use crate::folder::Folder;
use crate::tls;
use crate::wire::Protocol;
use fairlead_client::Address;
use std::path::PathBuf;

/// Where a target comes from, and how it is spoken to: so which scenarios it can run.
#[derive(Clone, Debug)]
pub struct Source {
    /// Where from.
    pub place: Place,
    /// How messages go through it.
    pub protocol: Protocol,
    /// The publishers' node, if it is a cluster of two nodes.
    pub second: Option<SecondNode>,
    /// Whether three nodes are started, and their queues are replicated.
    pub replicated: bool,
}

/// Where a target comes from.
#[derive(Clone, Debug)]
pub enum Place {
    /// A running broker.
    Url(Address),
    /// A Fairlead, started for the measurement.
    Binary(FairleadBinary),
    /// One or three nodes of RabbitMQ.
    RabbitMq {
        /// The conda environment that they are started from.
        environment: PathBuf,
        /// Whether they have the plugins for MQTT and STOMP.
        pubsub: bool,
    },
    /// Mosquitto, started from this conda environment.
    Mosquitto(PathBuf),
    /// The relay, started for the measurement: it only moves messages.
    Relay,
}

/// How a Fairlead that is started differs from the defaults.
#[derive(Debug, Default)]
pub struct Setup {
    /// YAML for each node, without the section `cluster`.
    pub configuration: Option<String>,
    /// Whether the nodes use TLS between them.
    pub encrypts_links: bool,
}

impl Source {
    /// Finds or starts the target, on that core if one is given, and asks its name, so that a wrong address is told
    /// before anything is measured.
    pub async fn open(&self, core: Option<usize>, setup: &Setup) -> Result<Target, Error> {
        let configuration = setup.configuration.as_deref();
        let (mut target, second) = match &self.second {
            None if self.replicated => (self.start_replicated(core, setup).await?, None),
            None => (self.open_node(core, configuration).await?, None),
            Some(SecondNode::Url(address)) => {
                (self.open_node(core, configuration).await?, Some(Target::at(Address::clone(address), core)?))
            }
            Some(SecondNode::Started) => {
                let mut nodes = self.start_nodes(core, 2, setup).await?;
                (nodes.remove(0), nodes.pop())
            }
        };
        // Mosquitto has no AMQP handshake that would give its name.
        if !matches!(self.place, Place::Mosquitto(_)) {
            target.identify().await?;
        }
        if let Place::Binary(FairleadBinary { peer: Some(number), .. }) = &self.place {
            target.name.push_str(&format!(" peer {number}"));
        }
        target.protocol = self.protocol;
        target.name.push_str(match self.protocol {
            Protocol::Amqp091 => "",
            Protocol::Amqp010 => " by 0-10",
            Protocol::Amqp100 => " by 1.0",
        });
        if target.address.tls.is_some() {
            target.name.push_str(" with TLS");
        }
        if let Some(mut second) = second {
            second.identify().await?;
            second.protocol = self.protocol;
            target.second = Some(Box::new(second));
            target.name.push_str(", 2 nodes");
        }
        if self.replicated {
            target.name.push_str(", 3 nodes");
        }
        Ok(target)
    }

    /// Finds or starts the node that clients connect to. RabbitMQ's other nodes are started with it.
    async fn open_node(&self, core: Option<usize>, configuration: Option<&str>) -> Result<Target, Error> {
        match &self.place {
            Place::Url(address) => Target::at(address.clone(), core),
            Place::Binary(binary) => Target::fairlead(binary, core, configuration),
            Place::Relay => Target::relay(core),
            Place::Mosquitto(environment) => {
                let (program, port) = cluster::start_mosquitto(environment, core)?;
                let mut target = Target::started("Mosquitto", port, Some(program.process()));
                target.program = Some(program);
                Ok(target)
            }
            Place::RabbitMq { environment, pubsub } => {
                let count = if self.replicated { REPLICAS } else { 1 };
                let cluster = RabbitMq::start(environment, count, core, *pubsub).await?;
                let mut target = Target::started("RabbitMQ", cluster.amqp, cluster.processes().next());
                target.replicas = Some(Replicas::RabbitMq(cluster));
                Ok(target)
            }
        }
    }

    async fn start_replicated(&self, core: Option<usize>, setup: &Setup) -> Result<Target, Error> {
        if let Place::RabbitMq { .. } = self.place {
            return self.open_node(core, None).await;
        }
        let mut nodes = self.start_nodes(core, REPLICAS, setup).await?;
        let mut first = nodes.remove(0);
        cluster::await_current_replicas(&first).await?;
        first.replicas = Some(Replicas::Fairlead(nodes));
        Ok(first)
    }

    /// Starts the nodes of a Fairlead cluster, and waits until all are ready.
    async fn start_nodes(
        &self,
        core: Option<usize>,
        count: usize,
        setup: &Setup,
    ) -> Result<Vec<Target>, Error> {
        let mut nodes = Vec::new();
        let folder = setup.encrypts_links.then(Folder::new).transpose()?;
        let tls = folder.as_ref().map(|folder| tls::prepare_links(folder.path())).transpose()?;
        for mut configuration in cluster::configurations(count, tls.as_deref())? {
            configuration.extend(setup.configuration.as_deref());
            nodes.push(Target {
                protocol: self.protocol,
                ..self.open_node(core, Some(&configuration)).await?
            });
        }
        nodes[0].link_certificates = folder;
        for node in &nodes {
            cluster::joined(node).await?;
        }
        Ok(nodes)
    }
}
