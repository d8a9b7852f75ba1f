//! Addresses of the HTTP port, members of its JSON answers, and metrics: from a broker that has one of everything.

use super::changes::make_read_and_delete;
use super::hold_against_the_list;
use crate::socket::Socket;
use fairlead_tests::Broker;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::io::Write;
use std::net::TcpStream;
use ureq::Agent;

/// What has members of its users' own.
const FREE: [&str; 5] = ["cluster_state", "arguments", "client_properties", "definition", "fields"];
/// The branch that [`prepare_a_branch`] makes.
const BRANCH: &str = "1:67:62";

#[test]
fn addresses_members_and_metrics_stay() {
    let broker = Broker::start_with(
        "topology: {queues: [{name: orders}, {name: mqtt-subscription-meterqos1}], bindings: [\
         {source: amq.fanout, destination: orders}, {source: amq.topic, destination: mqtt-subscription-meterqos1}]}",
    );
    let broker = broker.expect("a broker");
    let mut socket = Socket::open(&broker, 0);
    socket.consume_its_own("own");
    let _manager = prepare_a_branch(&broker);
    let mut asked = Asked::new(&broker);
    asked.await_one_of_each();

    let connection = socket.name().replace(' ', "%20").replace('>', "%3E");
    let copy = broker.data_dir().with_file_name("copy");
    for (address, names) in [
        ("/health/live", ""),
        ("/health/ready", ""),
        ("/api/overview", ""),
        ("/api/vhosts", ""),
        ("/api/vhosts/%2F", "/api/vhosts/VHOST"),
        ("/api/vhosts/%2F/connections", "/api/vhosts/VHOST/connections"),
        ("/api/vhosts/%2F/channels", "/api/vhosts/VHOST/channels"),
        ("/api/queues", ""),
        ("/api/queues?page=1&page_size=9&name=o&use_regex=true", ""),
        ("/api/queues/%2F", "/api/queues/VHOST"),
        ("/api/queues/%2F/own", "/api/queues/VHOST/NAME"),
        ("/api/exchanges", ""),
        ("/api/exchanges/%2F", "/api/exchanges/VHOST"),
        ("/api/bindings", ""),
        ("/api/bindings/%2F", "/api/bindings/VHOST"),
        ("/api/branches", ""),
        ("/api/branches/%2F", "/api/branches/VHOST"),
        ("/api/connections", ""),
        (&format!("/api/connections/{connection}"), "/api/connections/NAME"),
        ("/api/channels", ""),
        (&format!("/api/connections/{connection}/channels"), "/api/connections/NAME/channels"),
        (&format!("/api/channels/{connection}%20(1)"), "/api/channels/NAME"),
        ("/api/queues/detailed?sort=name&sort_reverse=true&columns=name", ""),
        ("/api/federation-links", ""),
        ("/api/nodes", ""),
        ("/api/memory", ""),
        ("/api/consumers", ""),
        ("/api/consumers/%2F", "/api/consumers/VHOST"),
        ("/api/mqtt/sessions", ""),
        ("/api/mqtt/sessions/%2F", "/api/mqtt/sessions/VHOST"),
        ("/api/vhosts/nowhere", "what-does-not-exist"),
    ] {
        asked.ask("GET", address, if names.is_empty() { address } else { names });
    }
    asked.ask("DELETE", "/api/queues/%2F/orders/contents", "/api/queues/VHOST/NAME/contents");
    let branch = format!("/api/branches/%2F/{BRANCH}?outcome=commit");
    asked.ask("DELETE", &branch, "/api/branches/VHOST/XID?outcome=commit");
    asked.post("/api/journal/snapshot", &json!({ "folder": copy }));
    asked.await_that("the snapshot is done", |asked| asked.get("/api/journal/snapshot").contains("\"done\""));
    asked.ask("GET", "/api/journal/snapshot", "/api/journal/snapshot");
    asked.ask(
        "DELETE",
        &format!("/api/connections/{connection}?reason=enough"),
        "/api/connections/NAME?reason=TEXT",
    );
    make_read_and_delete(&mut asked);
    asked.metrics();
    let node = Broker::start_with(crate::LONE_NODE).expect("a node");
    asked.url = node.http_url().unwrap();
    asked.await_that("the node has joined", |asked| asked.get("/health/ready").contains("\"ok\""));
    asked.ask("GET", "/api/cluster", "/api/cluster");
    asked.metrics();
    hold_against_the_list(&["address", "member", "metric"], &asked.found);
}

/// Requests to a broker, and the names that its answers had.
pub struct Asked {
    agent: Agent,
    pub url: String,
    found: BTreeSet<String>,
}

impl Asked {
    fn new(broker: &Broker) -> Asked {
        let agent = Agent::config_builder().http_status_as_error(false).proxy(None).build().new_agent();
        Asked { agent, url: broker.http_url().unwrap(), found: BTreeSet::new() }
    }

    fn get(&self, address: &str) -> String {
        self.agent.get(format!("{}{address}", self.url)).call().unwrap().body_mut().read_to_string().unwrap()
    }

    /// What clients do is shown a moment later.
    fn await_one_of_each(&self) {
        for list in ["connections", "channels", "consumers", "branches"] {
            self.await_that(list, |asked| asked.get(&format!("/api/{list}")) != "[]");
        }
    }

    fn await_that(&self, what: &str, holds: impl Fn(&Asked) -> bool) {
        assert!(
            fairlead_tests::until(|| holds(self).then_some(())).is_some(),
            "timed out waiting for: {what}"
        );
    }

    /// Makes a request that is listed by `name`.
    fn ask(&mut self, method: &str, address: &str, name: &str) {
        let url = format!("{}{address}", self.url);
        let answer = if method == "GET" { self.agent.get(url).call() } else { self.agent.delete(url).call() };
        let mut answer = answer.unwrap();
        let text = answer.body_mut().read_to_string().unwrap();
        self.remember(method, name, answer.status().is_success(), &text);
    }

    fn post(&mut self, address: &str, body: &Value) {
        let request =
            self.agent.post(format!("{}{address}", self.url)).header("content-type", "application/json");
        let mut answer = request.send(body.to_string()).unwrap();
        let text = answer.body_mut().read_to_string().unwrap();
        self.remember("POST", address, answer.status().is_success(), &text);
    }

    /// Takes in what an answer has; `name` is how its address is listed.
    pub fn remember(&mut self, method: &str, name: &str, done: bool, text: &str) {
        if done {
            self.found.insert(format!("address {method} {name}"));
        }
        // An answer without a body has no members.
        if let Ok(value) = serde_json::from_str(text) {
            self.members(&format!("member {method} {name} "), &value);
        }
    }

    fn members(&mut self, path: &str, value: &Value) {
        match value {
            Value::Array(items) => items.iter().for_each(|item| self.members(&format!("{path}[]"), item)),
            Value::Object(members) => {
                for (name, value) in members {
                    let dot = if path.ends_with(' ') { "" } else { "." };
                    let path = format!("{path}{dot}{name}");
                    if !FREE.contains(&name.as_str()) {
                        self.members(&path, value);
                    }
                    self.found.insert(path);
                }
            }
            _ => {}
        }
    }

    /// Families with their types, and the labels of their series.
    fn metrics(&mut self) {
        for line in (self.get("/metrics") + &self.get("/metrics/rabbitmq")).lines() {
            if let Some(family) = line.strip_prefix("# TYPE ") {
                self.found.insert(format!("metric {family}"));
            } else if let Some((series, labels)) = line.split_once('{') {
                // name="value",name="value"}
                for label in labels.split('"').step_by(2).filter_map(|text| text.strip_suffix('=')) {
                    self.found.insert(format!("metric {series}{{{}}}", label.trim_start_matches(',')));
                }
            }
        }
    }
}

/// Prepares a branch of a distributed transaction over AMQP 0-10, all in one go; the connection has to stay until it is
/// shown.
fn prepare_a_branch(broker: &Broker) -> TcpStream {
    const XID: &[u8] = &[0, 0, 0, 12, 6, 4, 7, 0, 0, 0, 0, 1, 1, b'g', 1, b'b'];
    let mut bytes = b"AMQP\x01\x01\x00\x0a".to_vec();
    let mut frame = |kind: u8, payload: &[&[u8]]| {
        let payload = payload.concat();
        let [high, low] = u16::try_from(payload.len() + 12).unwrap().to_be_bytes();
        bytes.extend([0x0f, kind, high, low, 0, kind, 0, 0, 0, 0, 0, 0]);
        bytes.extend(payload);
    };
    let (control, command) = (0, 1);
    // start-ok with PLAIN, tune-ok, open of "/".
    frame(control, &[&[1, 2, 6, 0, 5], b"PLAIN", &[0, 0, 0, 12], b"\0guest\0guest"]);
    frame(control, &[&[1, 6, 1, 0, 0, 1]]);
    frame(control, &[&[1, 7, 1, 0, 1, b'/']]);
    // attach; the session's commands begin at 0.
    frame(control, &[&[2, 1, 1, 0, 0, 1, b's']]);
    frame(control, &[&[2, 7, 3, 0], &[0; 12]]);
    // Of dtx: select, start, end, prepare, each with an empty session header.
    frame(command, &[&[6, 1, 1, 0, 0, 0]]);
    frame(command, &[&[6, 2, 1, 0, 1, 0], XID]);
    frame(command, &[&[6, 3, 1, 0, 1, 0], XID]);
    frame(command, &[&[6, 7, 1, 0, 1, 0], XID]);
    let mut socket = TcpStream::connect(("127.0.0.1", broker.amqp_port())).unwrap();
    socket.write_all(&bytes).unwrap();
    socket
}
