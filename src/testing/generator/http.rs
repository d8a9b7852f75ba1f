//! A client of the HTTP API.

use crate::coverage;
use crate::plan::User;
use crate::report::{Checked, note, reach, violation};
use crate::site::Port;
use crate::world::{TIMEOUT, World};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

impl World {
    /// Returns the status, the head and the body of the response. Without one, the status is 0.
    fn exchange(
        &mut self,
        node: usize,
        (request, login): (&str, &str),
        body: &str,
    ) -> Checked<(u16, String, Vec<u8>)> {
        let (mut socket, length) = (self.site.connect(node, Port::Http), body.len());
        let headers = format!(
            "{login}prefer: return=representation\r\ncontent-type: application/json\r\ncontent-length: {length}"
        );
        socket.output = format!("{request} HTTP/1.0\r\n{headers}\r\n\r\n{body}").into_bytes();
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
            _ => format!(
                "authorization: Basic {}\r\n",
                BASE64_STANDARD.encode(format!("{}:{}", user.name(), User::PASSWORD))
            ),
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
