//! A client of the HTTP API.

use crate::actions::escape;
use crate::coverage;
use crate::plan::{Neglect, User};
use crate::report::{Checked, note, reach, violation};
use crate::site::Port;
use crate::world::{TIMEOUT, World};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// The body of a publish that is never completed has this size.
const LARGE_BODY: usize = 2 << 20;

fn encode(request: &str, login: &str, body: &str) -> Vec<u8> {
    let headers = "prefer: return=representation\r\ncontent-type: application/json";
    format!("{request} HTTP/1.0\r\n{login}{headers}\r\ncontent-length: {}\r\n\r\n{body}", body.len())
        .into_bytes()
}

fn with_password(user: User) -> String {
    format!(
        "authorization: Basic {}\r\n",
        BASE64_STANDARD.encode(format!("{}:{}", user.name(), User::PASSWORD))
    )
}

impl World {
    /// Opens connections for a user who is no administrator, and leaves a part of their requests undone.
    pub fn neglect(&mut self, node: usize, count: u64, part: Neglect) -> Checked {
        self.model.has_neglected_requests = true;
        let bytes = match part {
            Neglect::Request => Vec::new(),
            Neglect::Body => {
                let request = "POST /api/exchanges/%2F/amq.direct/publish";
                let mut bytes = encode(request, &with_password(User::Writer), &" ".repeat(LARGE_BODY));
                bytes.truncate(LARGE_BODY / 2);
                bytes
            }
            Neglect::Response(queue) => {
                let request =
                    format!("POST /api/queues/%2F/{}/browse", escape(&self.plan.queues[queue].name));
                encode(&request, &with_password(User::Reader), r#"{"count": 10000, "encoding": "base64"}"#)
            }
        };
        for _ in 0..count {
            let mut socket = self.site.connect(node, Port::Http);
            socket.output.clone_from(&bytes);
            self.neglected.push(socket);
            self.run_until(if matches!(part, Neglect::Response(_)) { 200 } else { 1 }, |_| false)?;
        }
        Ok(())
    }

    /// Returns the status, the head and the body of the response. Without one, the status is 0.
    fn exchange(
        &mut self,
        node: usize,
        (request, login): (&str, &str),
        body: &str,
    ) -> Checked<(u16, String, Vec<u8>)> {
        let mut socket = self.site.connect(node, Port::Http);
        socket.output = encode(request, login, body);
        self.run_until(TIMEOUT, |_| {
            socket.write();
            socket.read();
            socket.has_ended
        })?;
        let end = socket.input.windows(4).position(|it| it == b"\r\n\r\n").filter(|_| socket.has_ended);
        let body = end.map(|end| socket.input.split_off(end + 4)).unwrap_or_default();
        let head = String::from_utf8_lossy(&socket.input).into_owned();
        let status = end.and_then(|_| head.get(9..12)?.parse().ok()).unwrap_or(0);
        note(format_args!("{request} on node {node}: {status} {}", text(&body)));
        if let (200..300, Some(route)) = (status, coverage::route(request)) {
            reach(route.to_owned());
        }
        Ok((status, head, body))
    }

    /// Lets the later requests of a user name a session instead of the password.
    pub fn open_session(&mut self, user: User) -> Checked {
        let login = json!({"username": user.name(), "password": User::PASSWORD}).to_string();
        let (_, head, body) = self.exchange(self.healthy_node(), ("POST /api/session", ""), &login)?;
        let cookie = head.lines().find_map(|line| line.strip_prefix("set-cookie: ")?.split(';').next());
        let body: Value = serde_json::from_slice(&body).unwrap_or_default();
        let headers = |(cookie, secret)| format!("cookie: {cookie}\r\nx-fairlead-session: {secret}\r\n");
        self.session = cookie.zip(body["secret"].as_str()).map(|it| (user, headers(it)));
        Ok(())
    }

    /// Returns the status and the body of the response, or status 0 without one.
    pub fn http_as(&mut self, user: User, node: usize, request: &str, body: &str) -> Checked<(u16, Vec<u8>)> {
        let login = match &self.session {
            Some((owner, headers)) if *owner == user => headers.clone(),
            _ => with_password(user),
        };
        self.exchange(node, (request, &login), body).map(|(status, _, body)| (status, body))
    }

    /// Sends a request as the administrator, which must succeed.
    pub fn demand(&mut self, node: usize, request: &str, body: &str) -> Checked<Vec<u8>> {
        match self.http_as(User::Administrator, node, request, body)? {
            (200..300, body) => Ok(body),
            (status, body) => {
                violation(format!("progress: {request} fails"), format_args!("{status} {}", text(&body)))
            }
        }
    }

    pub fn get<T: DeserializeOwned>(&mut self, node: usize, path: &str) -> Checked<T> {
        let body = self.demand(node, &format!("GET {path}"), "")?;
        serde_json::from_slice(&body)
            .or_else(|error| violation(format!("content: {path} cannot be decoded"), error))
    }
}

/// The beginning of a response, for the trace.
pub fn text(body: &[u8]) -> &str {
    body[..body.len().min(3_000)].utf8_chunks().next().map_or("", |chunk| chunk.valid())
}
