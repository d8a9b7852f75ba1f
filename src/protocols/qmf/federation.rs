//! The `link` and `bridge` objects of `qpid-route`, which are definitions of the bridge service.

use crate::encode::MapWriter;
use crate::message::Fields;
use crate::methods::Fault;
use crate::objects::vhost_key;
use fairlead_bridge::Bridges;
use fairlead_bridge::definition::qpid::{Link, LinkRoute};
use fairlead_bridge::definition::{Component, from_json};
use fairlead_bridge::pump::Key;
use fairlead_bridge::service::{Error, LinkMonitor, LinkState, Listed, Owner, Proposal, Start};
use fairlead_engine::Caller;
use parking_lot::Mutex;
use serde_json::{Value as Json, json};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The most refused links that wait to be shown, and how long each waits.
const MAX_REFUSED: usize = 16;
const REFUSED_LIFETIME: Duration = Duration::from_secs(10);

/// A link as consoles see it.
pub struct LinkObject {
    pub name: String,
    link: Link,
    is_durable: bool,
    state: LinkState,
}

/// A route as consoles see it.
pub struct RouteObject {
    pub name: String,
    route: LinkRoute,
    is_durable: bool,
}

/// The links and routes of one virtual host.
pub struct Federation {
    bridges: Arc<Bridges>,
    monitor: LinkMonitor,
    vhost: Arc<str>,
    /// `qpid-route` ignores the result of `connect`, and polls until the link appears. A refused link is therefore shown
    /// once, as failed and with the reason.
    refused: Mutex<VecDeque<(Instant, LinkObject)>>,
}

impl From<Error> for Fault {
    fn from(error: Error) -> Fault {
        match error {
            Error::Invalid(text) => Fault::parameter(text),
            Error::NotFound(what) => Fault { code: 1, text: format!("No object found: {what}") },
            Error::Store(error) => Fault { code: 7, text: error.to_string() },
        }
    }
}

fn text(arguments: &Fields, name: &str) -> String {
    arguments.text(name).unwrap_or_default().to_owned()
}

/// A number that is too large for its field becomes the default.
fn number<T: TryFrom<u64> + Default>(arguments: &Fields, name: &str) -> T {
    arguments.number(name).and_then(|number| number.try_into().ok()).unwrap_or_default()
}

fn owner_of(caller: &Caller) -> Result<Owner, Fault> {
    Ok(caller.as_administrator("changing links and routes")?)
}

impl Federation {
    pub fn new(bridges: &Arc<Bridges>, vhost: &str) -> Federation {
        let monitor = LinkMonitor::new(Arc::clone(bridges));
        Federation { bridges: Arc::clone(bridges), monitor, vhost: vhost.into(), refused: Mutex::default() }
    }

    /// The name by which other brokers recognise this one.
    pub fn tag(&self) -> Option<Arc<str>> {
        self.bridges.identity()
    }

    fn key(&self, name: &str) -> Key {
        (Arc::clone(&self.vhost), name.into())
    }

    fn listed(&self, component: Component) -> impl Iterator<Item = Listed> {
        self.bridges.definitions().list(component, false).into_iter().filter(|it| it.key.0 == self.vhost)
    }

    pub async fn links(&self) -> Vec<LinkObject> {
        let object = |(Listed { key, value, is_durable, .. }, state)| {
            Some(LinkObject { name: key.1.to_string(), link: from_json(&value).ok()?, is_durable, state })
        };
        let mut links: Vec<_> =
            self.monitor.links(&self.vhost).await.into_iter().filter_map(object).collect();
        for (at, refused) in self.refused.lock().drain(..) {
            if at.elapsed() < REFUSED_LIFETIME && links.iter().all(|link| link.name != refused.name) {
                links.push(refused);
            }
        }
        links
    }

    pub fn routes(&self) -> Vec<RouteObject> {
        let object = |Listed { key, value, is_durable, .. }| {
            Some(RouteObject { name: key.1.to_string(), route: from_json(&value).ok()?, is_durable })
        };
        self.listed(Component::QpidRoute).filter_map(object).collect()
    }

    async fn put(
        &self,
        caller: &Caller,
        (component, name): (Component, &str),
        value: Json,
        is_durable: bool,
    ) -> Result<(), Fault> {
        let proposal = Proposal {
            component,
            key: self.key(name),
            value,
            owner: owner_of(caller)?,
            start: Start::IfNew,
            is_durable,
        };
        self.bridges.definitions().put(proposal, caller.actor().as_ref()).await?;
        Ok(())
    }

    /// Creates a link. Without a name, it gets the one that qpidd would give it.
    pub async fn connect(
        &self,
        caller: &Caller,
        name: Option<&str>,
        arguments: &Fields,
    ) -> Result<(), Fault> {
        let link = Link {
            host: format!("{:.255}", text(arguments, "host")),
            port: number(arguments, "port"),
            transport: format!(
                "{:.255}",
                arguments.text("transport").filter(|it| !it.is_empty()).unwrap_or("tcp")
            ),
            mechanism: text(arguments, "authMechanism"),
            user: text(arguments, "username"),
            password: text(arguments, "password"),
        };
        let (own_name, is_durable) =
            (format!("qpid.{}:{}:{}", link.transport, link.host, link.port), arguments.flag("durable"));
        let result =
            self.put(caller, (Component::QpidLink, name.unwrap_or(&own_name)), json!(link), is_durable).await;
        if let (Err(fault), None) = (&result, name) {
            let link =
                Link { host: link.host, port: link.port, transport: link.transport, ..Link::default() };
            let mut refused = self.refused.lock();
            refused.truncate(MAX_REFUSED - 1);
            refused.push_front((
                Instant::now(),
                LinkObject { name: own_name, link, is_durable, state: LinkState::Failed(fault.text.clone()) },
            ));
        }
        result
    }

    /// Creates a route over a link.
    pub async fn bridge(
        &self,
        caller: &Caller,
        (link, name): (&str, Option<&str>),
        arguments: &Fields,
    ) -> Result<(), Fault> {
        let found = self.listed(Component::QpidLink).find(|it| *it.key.1 == *link);
        let is_durable = arguments.flag("durable");
        if !found.ok_or_else(|| Error::NotFound(format!("link '{link:.255}'")))?.is_durable && is_durable {
            return Err(Fault::parameter(
                "the route is durable but its link is not, expected a durable link",
            ));
        }
        let route = LinkRoute {
            link: link.to_owned(),
            src: text(arguments, "src"),
            dest: text(arguments, "dest"),
            key: text(arguments, "key"),
            tag: text(arguments, "tag"),
            excludes: text(arguments, "excludes"),
            src_is_queue: arguments.flag("srcIsQueue"),
            src_is_local: arguments.flag("srcIsLocal"),
            dynamic: arguments.flag("dynamic"),
            sync: number(arguments, "sync"),
            credit: number(arguments, "credit"),
        };
        self.put(caller, (Component::QpidRoute, name.unwrap_or(&route.name())), json!(route), is_durable)
            .await
    }

    /// Deletes a route, or a link with its routes.
    pub async fn close(&self, caller: &Caller, component: Component, name: &str) -> Result<(), Fault> {
        owner_of(caller)?;
        let (definitions, by) = (self.bridges.definitions(), caller.actor());
        for route in
            self.routes().iter().filter(|it| component == Component::QpidLink && it.route.link == name)
        {
            definitions.delete(Component::QpidRoute, &self.key(&route.name), by.as_ref()).await?;
        }
        Ok(definitions.delete(component, &self.key(name), by.as_ref()).await?)
    }
}

impl LinkObject {
    pub fn write(&self, vhost: &str, map: &mut MapWriter<'_>) {
        let (state, error) = match &self.state {
            LinkState::Connecting => ("Connecting", ""),
            LinkState::Operational => ("Operational", ""),
            LinkState::Failed(error) => ("Failed", error.as_str()),
        };
        map.reference("vhostRef", "vhost", &vhost_key(vhost));
        map.text("name", &self.name);
        map.text("host", &self.link.host);
        map.number16("port", self.link.port.into());
        map.text("transport", &self.link.transport);
        map.flag("durable", self.is_durable);
        // Each route has its own connection, and none of them is an object.
        map.reference("connectionRef", "connection", "");
        map.text("state", state);
        map.text("lastError", error);
    }
}

impl RouteObject {
    pub fn write(&self, map: &mut MapWriter<'_>) {
        let route = &self.route;
        map.reference("linkRef", "link", &route.link);
        map.text("name", &self.name);
        map.number16("channelId", 1);
        map.flag("durable", self.is_durable);
        map.text("src", &route.src);
        map.text("dest", &route.dest);
        map.text("key", &route.key);
        map.flag("srcIsQueue", route.src_is_queue);
        map.flag("srcIsLocal", route.src_is_local);
        map.text("tag", &route.tag);
        map.text("excludes", &route.excludes);
        map.flag("dynamic", route.dynamic);
        map.number16("sync", route.sync.into());
        map.number32("credit", route.credit.into());
    }
}
