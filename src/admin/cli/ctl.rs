//! `fairlead ctl`: uses the HTTP API of a running broker from the command line.

use super::api::{Api, CtlError, Target, segment};
use super::cluster::Cluster;
use super::definitions::Definitions;
use super::objects::{Call, Confirmation, Filter, Kind, Objects};
use clap::{Args, Subcommand, ValueEnum};

/// Inspect or manage a running broker.
#[derive(Args, Debug)]
pub struct Ctl {
    #[command(flatten)]
    target: Target,
    /// Print the broker's JSON instead of a table or a sentence
    #[arg(long, global = true)]
    json: bool,
    /// The command to run.
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Action {
    #[command(flatten)]
    Objects(Objects),
    /// List the broker's objects
    List {
        /// The type of object to list
        kind: Kind,
        #[command(flatten)]
        filter: Filter,
    },
    /// Drop the ready and delayed messages of a queue
    Purge {
        /// The queue's name
        queue: String,
        /// The queue's virtual host
        #[arg(long, default_value = "/")]
        vhost: String,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Commit or roll back a prepared branch of a distributed transaction without its transaction manager
    Branch {
        /// Whether to commit or roll back
        outcome: Outcome,
        /// The branch's xid, as shown by `list branches`: FORMAT:GLOBAL:BRANCH
        xid: String,
        /// The branch's virtual host
        #[arg(long, default_value = "/")]
        vhost: String,
    },
    /// Export or import definitions in RabbitMQ's format
    #[command(subcommand)]
    Definitions(Definitions),
    /// Show the cluster, drain or remove nodes, balance the leaders, or bootstrap without some peers
    #[command(subcommand)]
    Cluster(Cluster),
    /// Close a connection
    Close {
        /// The connection's name, as shown by `list connections`
        connection: String,
        /// The reason, which is logged and sent to the client with code 320 [default: Closed via management]
        #[arg(long, value_name = "TEXT")]
        reason: Option<String>,
    },
}

/// How a branch ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Outcome {
    Commit,
    Rollback,
}

impl Ctl {
    /// Runs the command.
    ///
    /// # Errors
    /// The broker does not answer or refuses, or the server is no broker.
    pub fn run(self, find_socket: crate::FindSocket<'_>) -> Result<String, CtlError> {
        self.action.run(&self.target.connect(find_socket)?, self.json)
    }
}

impl Action {
    pub(crate) fn run(&self, api: &Api, json: bool) -> Result<String, CtlError> {
        let call = Call { api, json };
        match self {
            Action::Objects(objects) => objects.run(&call),
            Action::List { kind, filter } => call.list(*kind, filter),
            Action::Purge { queue, vhost, confirmation } => call.purge(vhost, queue, confirmation),
            Action::Branch { outcome, xid, vhost } => {
                let (word, done) = match outcome {
                    Outcome::Commit => ("commit", "committed"),
                    Outcome::Rollback => ("rollback", "rolled back"),
                };
                let path = format!("branches/{}/{}?outcome={word}", segment(vhost), segment(xid));
                let answer = api.delete(&path)?;
                Ok(call.done(&answer, &format!("{done} branch {xid} in virtual host {vhost:?}")))
            }
            Action::Cluster(cluster) => cluster.run(api, json),
            Action::Definitions(definitions) => definitions.run(api, json),
            Action::Close { connection, reason } => call.close(connection, reason.as_deref()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::Value;
    use std::io::{BufRead, BufReader, Read, Write};
    use std::net::TcpListener;
    use std::thread;

    /// Runs `action` with a server that gives one answer. Returns the result and the request line.
    fn against(status: &str, body: &str, json: bool, action: Action) -> (Result<String, CtlError>, String) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let length = body.len();
        let answer =
            format!("HTTP/1.1 {status}\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{body}");
        let server = thread::spawn(move || {
            let mut reader = BufReader::new(listener.accept().unwrap().0);
            let request: Vec<String> =
                reader.by_ref().lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
            reader.get_mut().write_all(answer.as_bytes()).unwrap();
            request[0].clone()
        });
        let result = Ctl { target: Target { url, user: None, cacert: None }, json, action }.run(&|| None);
        (result, server.join().unwrap())
    }

    fn all(kind: Kind) -> Action {
        Action::List { kind, filter: Filter::default() }
    }

    #[test]
    fn a_list_of_a_virtual_host_has_an_address_of_its_own() {
        for (kind, path) in [
            (Kind::Queues, "queues/%2F"),
            (Kind::Consumers, "consumers/%2F"),
            (Kind::Connections, "vhosts/%2F/connections"),
            (Kind::Vhosts, "vhosts/%2F"),
        ] {
            assert_eq!(kind.path(Some("/")), path);
            assert_eq!(kind.path(None), kind.name());
        }
    }

    #[test]
    fn a_list_is_a_table_or_json() {
        let body = r#"[{"name":"stock","vhost":"/","messages_ready":5,"durable":true,"policy":null}]"#;
        let (table, request) = against("200 OK", body, false, all(Kind::Queues));
        assert_eq!(request, "GET /api/queues HTTP/1.1");
        let table = table.unwrap();
        let words: Vec<_> = table.lines().nth(1).unwrap().split_whitespace().collect();
        assert_eq!(words, ["/", "stock", "-", "true", "5", "-", "-", "-", "-"]);
        let (json, _) = against("200 OK", body, true, all(Kind::Queues));
        assert_eq!(serde_json::from_str::<Value>(&json.unwrap()).unwrap()[0]["name"], "stock");
    }

    #[test]
    fn names_are_one_segment_of_the_address() {
        let purge = Action::Purge {
            queue: "a/b c".to_owned(),
            vhost: "/".to_owned(),
            confirmation: Confirmation { yes: true, ..Confirmation::default() },
        };
        let (done, request) = against("200 OK", r#"{"messages":3}"#, false, purge);
        assert_eq!(request, "DELETE /api/queues/%2F/a%2Fb%20c/contents HTTP/1.1");
        assert_eq!(done.unwrap(), "purged 3 messages from queue \"a/b c\" in virtual host \"/\"\n");
        let branch =
            Action::Branch { outcome: Outcome::Rollback, xid: "1:aa:".to_owned(), vhost: "v".to_owned() };
        let (done, request) = against("200 OK", "{}", false, branch);
        assert_eq!(request, "DELETE /api/branches/v/1%3Aaa%3A?outcome=rollback HTTP/1.1");
        assert_eq!(done.unwrap(), "rolled back branch 1:aa: in virtual host \"v\"\n");
        let close = Action::Close { connection: "1 -> 2".to_owned(), reason: Some("b&y".to_owned()) };
        let (_, request) = against("204 No Content", "", false, close);
        assert_eq!(request, "DELETE /api/connections/1%20%2D%3E%202?reason=b%26y HTTP/1.1");
    }

    #[test]
    fn a_refusal_is_printed_in_the_brokers_words() {
        let purge = Action::Purge {
            queue: "q".to_owned(),
            vhost: "/".to_owned(),
            confirmation: Confirmation { yes: true, ..Confirmation::default() },
        };
        let body = r#"{"error":"Object Not Found","reason":"no queue 'q' in virtual host '/'"}"#;
        let (refused, _) = against("404 Not Found", body, false, purge);
        assert!(
            refused
                .unwrap_err()
                .to_string()
                .starts_with("no queue 'q' in virtual host '/' (404 Not Found from http")
        );
    }

    #[test]
    fn a_server_of_another_kind_and_a_missing_one_are_reported() {
        let (other, _) = against("200 OK", "<html>", false, all(Kind::Queues));
        assert!(matches!(other, Err(CtlError::Unexpected { .. })), "{other:?}");
        let free = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let target = Target { url: format!("http://{free}"), user: None, cacert: None };
        let nobody = Ctl { target, json: false, action: all(Kind::Queues) };
        assert!(matches!(nobody.run(&|| None), Err(CtlError::Unreachable { .. })));
    }
}
