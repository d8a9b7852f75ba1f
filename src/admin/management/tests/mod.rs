//! Tests that send HTTP requests to the router of an in-memory broker.

mod access;
mod changes;
mod definitions;
mod nodes;
mod openapi;

use crate::access::LocalAddress;
use crate::{Options, Trust, router};
use axum::body::{Body, to_bytes};
use axum::extract::ConnectInfo;
use axum::http::{HeaderMap, Request};
use axum::{Extension, Router};
use fairlead_engine::auth::{Authentication, DeclaredUser, Secret};
use fairlead_engine::{Broker, Settings};
use fairlead_kernel::Origin;
use fairlead_kernel::message::HeadReaders;
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use serde_json::Value;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::runtime::Runtime;
use tokio::sync::watch;

/// A client on the broker's machine.
const HERE: &str = "127.0.0.1:40000";
/// A client on another machine.
const ELSEWHERE: &str = "192.0.2.7:40000";

/// The login `guest:guest`, which is an administrator.
const GUEST: (&str, &str) = ("authorization", "Basic Z3Vlc3Q6Z3Vlc3Q=");
/// The login `maker:secret`, which is a policymaker.
const POLICYMAKER: (&str, &str) = ("authorization", "Basic bWFrZXI6c2VjcmV0");
/// The login `watcher:secret`, which may monitor.
const WATCHER: (&str, &str) = ("authorization", "Basic d2F0Y2hlcjpzZWNyZXQ=");
/// The login `app:secret`, which has no tags.
const APP: (&str, &str) = ("authorization", "Basic YXBwOnNlY3JldA==");

/// The routes of a port, without a socket.
struct Port {
    router: Router,
    runtime: Runtime,
}

/// The answer to a request.
#[derive(Debug)]
struct Answer {
    status: u16,
    headers: HeaderMap,
    json: Value,
}

impl Port {
    fn new(change: impl FnOnce(&mut Options, &mut Authentication)) -> Port {
        let user = |(name, tags): (&str, &[&str])| {
            let tags = tags.iter().map(|tag| (*tag).to_owned()).collect();
            (name.to_owned(), DeclaredUser { secret: Secret::Password(b"secret".to_vec()), tags })
        };
        let users = [("maker", &["policymaker"][..]), ("watcher", &["monitoring"]), ("app", &[])];
        let mut authentication = Authentication {
            users: users.into_iter().map(user).collect(),
            built_in_guest: true,
            plain_without_tls: true,
            ..Authentication::default()
        };
        let readers = HeadReaders::new([
            (Origin::Amqp091, &fairlead_amqp_0_9_1::translate::HEAD_READER),
            (Origin::Amqp010, &fairlead_amqp_0_10::translate::HEAD_READER),
            (Origin::Amqp100, &fairlead_amqp_1_0::message::HEAD_READER),
        ]);
        let broker = Broker::new(Settings::default(), readers).unwrap();
        let bridges = fairlead_bridge::service::Settings { max_bridges: 10, ..Default::default() };
        let mut options = Options {
            bridges: fairlead_bridge::Bridges::new(&broker, bridges),
            request_memory: 256 << 20,
            lost_spans: || 0,
            thread_cpu_time: Default::default,
            node: "fairlead@mq1".into(),
            amqp: Some(HERE.parse().unwrap()),
            data_dir: None,
            queue_metrics: 10,
            cluster: None,
            configuration: Arc::default(),
            life: Arc::default(),
            mqtt_owner: None,
            sign_on: None,
            is_drop_in: false,
            metrics_token_file: None,
            trust: watch::channel(Trust { loopback: true, anonymous_reads: false }).1,
        };
        change(&mut options, &mut authentication);
        broker.reload(Settings { authentication, ..Settings::default() }).unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        Port { router: router(broker, options, crate::Listeners::default()), runtime }
    }

    /// Sends a request. `request` is a method and a path.
    fn ask(&self, peer: &str, request: &str, headers: &[(&str, &str)], body: &str) -> Answer {
        let (method, address) = request.split_once(' ').unwrap();
        let named =
            headers.iter().fold(Request::builder(), |request, (name, value)| request.header(*name, *value));
        let request = named.method(method).uri(address).body(Body::from(body.to_owned())).unwrap();
        let peer: SocketAddr = peer.parse().unwrap();
        let router =
            self.router.clone().layer(Extension(ConnectInfo(peer))).layer(Extension(LocalAddress(peer)));
        self.runtime.block_on(async {
            let (head, body) = TowerToHyperService::new(router).call(request).await.unwrap().into_parts();
            let body = to_bytes(body, 1 << 20).await.unwrap();
            let json = serde_json::from_slice(&body).unwrap_or(Value::Null);
            Answer { status: head.status.as_u16(), headers: head.headers, json }
        })
    }

    /// Sends a request as `guest` from the broker's machine.
    fn ask_as_guest(&self, request: &str, body: &str) -> Answer {
        self.ask(HERE, request, &[GUEST], body)
    }
}

impl Answer {
    fn reason(&self) -> &str {
        self.json["reason"].as_str().unwrap_or_default()
    }
}
