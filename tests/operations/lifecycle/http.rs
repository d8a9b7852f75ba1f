//! The HTTP port as its clients meet it.

use fairlead_tests::Broker;
use std::io::{Read, Write};
use std::net::TcpStream;

/// A connection that is kept between requests.
pub struct Http(TcpStream);

/// What came back.
#[derive(Debug)]
pub struct Answer {
    pub status: u16,
    pub body: String,
}

impl Http {
    pub fn to(broker: &Broker) -> Http {
        let url = broker.http_url().unwrap();
        Http::at(url.strip_prefix("http://").unwrap())
    }

    pub fn at(address: &str) -> Http {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(fairlead_tests::TIMEOUT)).unwrap();
        Http(stream)
    }

    /// Sends a request with these lines of its head, and reads the answer.
    pub fn ask(&mut self, request: &str, head: &[&str], body: &str) -> Answer {
        let lines: String = head.iter().map(|line| format!("{line}\r\n")).collect();
        let length = body.len();
        write!(self.0, "{request} HTTP/1.1\r\n{lines}Content-Length: {length}\r\n\r\n{body}").unwrap();
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            let mut byte = [0];
            self.0.read_exact(&mut byte).unwrap();
            head.push(byte[0]);
        }
        let head = String::from_utf8(head).unwrap().to_lowercase();
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
        let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
        self.0.read_exact(&mut body).unwrap();
        let status = head.split(' ').nth(1).unwrap().parse().unwrap();
        Answer { status, body: String::from_utf8(body).unwrap() }
    }

    /// Whether the broker has closed it.
    fn is_closed(&mut self) -> bool {
        matches!(self.0.read(&mut [0]), Ok(0) | Err(_))
    }
}

const HOST: &str = "Host: localhost";

#[test]
fn a_probe_is_answered_however_many_clients_keep_their_connection() {
    let broker = Broker::start().unwrap();
    let mut kept: Vec<Http> = Vec::new();
    for _ in 0..300 {
        let mut client = Http::to(&broker);
        assert_eq!(client.ask("GET /api/overview", &[HOST], "").status, 200);
        kept.push(client);
    }
    assert_eq!(Http::to(&broker).ask("GET /health/live", &[HOST], "").body, "{\"status\":\"ok\"}");
    assert_eq!(Http::to(&broker).ask("GET /metrics", &[HOST], "").status, 200);
    assert!(kept[0].is_closed(), "the one that was idle longest");
    assert_eq!(kept[299].ask("GET /api/overview", &[HOST], "").status, 200, "the newest");
}

#[test]
fn a_trailing_slash_is_the_same_address() {
    let broker = Broker::start().unwrap();
    let mut client = Http::to(&broker);
    for path in ["/api/queues", "/api/exchanges/%2F", "/health/live", "/metrics"] {
        let [plain, slash] = ["", "/"].map(|end| client.ask(&format!("GET {path}{end}"), &[HOST], "").status);
        assert_eq!((plain, slash), (200, 200), "{path}");
    }
}
