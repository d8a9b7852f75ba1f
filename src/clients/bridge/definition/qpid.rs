//! The links and routes of Apache qpidd, as `qpid-route` creates them over QMF.

use super::short;
use crate::remote::{Endpoint, Material, Remote, Secret, Tls, checked_host};
use crate::route::{Buffer, MAX_WINDOW, Marks, Place, Queue, Route, Source, SourceExchange, Target};
use fairlead_kernel::{Origin, hops};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The address and login of another broker.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Link {
    /// A name or an IP address.
    pub host: String,
    /// The TCP port.
    pub port: u16,
    /// `tcp` or `ssl`.
    pub transport: String,
    /// The SASL mechanism. If it is empty, the user decides between PLAIN and ANONYMOUS.
    pub mechanism: String,
    /// The user, or empty.
    pub user: String,
    /// The user's password.
    pub password: String,
}

/// A route over a link.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct LinkRoute {
    /// The name of the link.
    pub link: String,
    /// The source exchange or queue.
    pub src: String,
    /// The target exchange.
    pub dest: String,
    /// The binding key of a static exchange route.
    pub key: String,
    /// A name that is added to the trace of each message.
    pub tag: String,
    /// Comma-separated names. A copy whose trace has one of them is dropped.
    pub excludes: String,
    /// Whether the source is a queue.
    pub src_is_queue: bool,
    /// Whether messages are pushed to the other broker.
    pub src_is_local: bool,
    /// Whether the bindings of the target exchange are mirrored.
    pub dynamic: bool,
    /// The acknowledgement batch that was asked for. Every message is acknowledged after its confirm.
    pub sync: u16,
    /// The most messages in flight, up to 1,000. 0 means that limit.
    pub credit: u32,
}

impl Link {
    pub(crate) fn remote(&self) -> Result<Remote, String> {
        let bare = self.host.trim_start_matches('[').trim_end_matches(']');
        let host = checked_host(bare).map_err(|_| "host is invalid, expected a name or an IP address")?;
        let mut endpoint = Endpoint::new(
            host,
            Some(self.port).filter(|port| *port > 0).ok_or("port is 0, expected 1 to 65535")?,
        );
        endpoint.tls = match &*self.transport {
            "" | "tcp" => None,
            "ssl" => Some(Tls::default()),
            other => {
                return Err(format!("the transport '{other:.20}' is not supported, expected tcp or ssl"));
            }
        };
        match &*self.mechanism {
            "" | "PLAIN" if !self.user.is_empty() => {
                endpoint.user = Some(self.user.clone());
                endpoint.password = Some(Material::Text(Secret(self.password.clone())));
            }
            "" | "PLAIN" | "ANONYMOUS" => {}
            other => {
                return Err(format!(
                    "the mechanism '{other:.20}' is not supported, expected PLAIN or ANONYMOUS"
                ));
            }
        }
        Remote::new(Origin::Amqp010, vec![endpoint])
    }
}

impl LinkRoute {
    /// A name for a route that was given none. Routes that move different messages get different names.
    #[must_use]
    pub fn name(&self) -> String {
        let LinkRoute { link, src, dest, key, src_is_queue, src_is_local, dynamic, .. } = self;
        let digest = crate::digest(
            serde_json::json!([link, src, dest, key, src_is_queue, src_is_local, dynamic])
                .to_string()
                .as_bytes(),
        );
        format!("{}.{digest:.12}", &src[..src.floor_char_boundary(200)])
    }

    pub(crate) fn route(&self, vhost: &str, link: &Link) -> Result<Route, String> {
        let (local, remote) = (Place::Local(vhost.to_owned()), Place::Remote(Arc::new(link.remote()?)));
        let (from, to) = if self.src_is_local { (local, remote) } else { (remote, local) };
        let name = short("src", self.src.clone(), false)?;
        let source = if self.src_is_queue {
            Source::Queue(Queue { name, declare: None })
        } else {
            let keys = (!self.dynamic).then_some(vec![short("key", self.key.clone(), true)?]);
            Source::Exchange(SourceExchange { name, keys, buffer: Buffer::default(), declare: None })
        };
        let target = Target::Exchange { name: Some(short("dest", self.dest.clone(), true)?), key: None };
        let marks = Marks {
            trace_tag: Some(short("tag", self.tag.clone(), true)?).filter(|tag| !tag.is_empty()),
            trace_excludes: hops::trace_names(&self.excludes).map(str::to_owned).collect(),
            ..Marks::default()
        };
        let window = if self.credit == 0 { MAX_WINDOW } else { self.credit.min(MAX_WINDOW) };
        Route { window, marks, ..Route::new((from, source), (to, target)) }.checked()
    }
}
