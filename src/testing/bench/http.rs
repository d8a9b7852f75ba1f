//! A minimal HTTP client for a broker's `/metrics`, `/health/ready` and `/api`.

use crate::error::Error;
use base64::prelude::{BASE64_STANDARD, Engine};
use std::net::Ipv4Addr;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// How long an answer may take.
const PATIENCE: Duration = Duration::from_secs(10);

/// The most that is read of an answer, in bytes.
const ANSWER_MAX: u64 = 64 << 20;

/// What came back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// 200, 503, ...
    pub status: u16,
    /// All behind the head.
    pub body: String,
}

/// Asks for `path` on that port of this machine.
pub async fn get(port: u16, path: &str) -> Result<Answer, Error> {
    request(port, ("GET", path), "", "").await
}

/// Like [`get`], as the default user of a broker that was started for the measurement.
pub async fn get_as_guest(port: u16, path: &str) -> Result<Answer, Error> {
    request(port, ("GET", path), &guest(), "").await
}

/// Sends a change with a JSON body as that user, and fails unless it is accepted.
pub async fn change_as_guest(port: u16, (method, path): (&str, &str), body: &str) -> Result<(), Error> {
    let headers = format!("{}Content-Type: application/json\r\nContent-Length: {}\r\n", guest(), body.len());
    match request(port, (method, path), &headers, body).await? {
        Answer { status: 200..300, .. } => Ok(()),
        Answer { status, body } => Err(Error::system(format!("{method} {path}"))(std::io::Error::other(
            format!("{status} {body:.300}"),
        ))),
    }
}

fn guest() -> String {
    format!("Authorization: Basic {}\r\n", BASE64_STANDARD.encode("guest:guest"))
}

async fn request(
    port: u16,
    (method, path): (&str, &str),
    headers: &str,
    body: &str,
) -> Result<Answer, Error> {
    let failed = |source| Error::System { action: format!("{method} {path} on port {port}"), source };
    let asked = async {
        let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
        let request = format!(
            "{method} {path} HTTP/1.1\r\nHost: 127.0.0.1:{port}\r\n{headers}Connection: close\r\n\r\n{body}"
        );
        stream.write_all(request.as_bytes()).await?;
        let mut answer = Vec::new();
        stream.take(ANSWER_MAX).read_to_end(&mut answer).await?;
        parse(&String::from_utf8_lossy(&answer)).ok_or_else(|| std::io::Error::other("no HTTP response"))
    };
    match tokio::time::timeout(PATIENCE, asked).await {
        Ok(answer) => answer.map_err(failed),
        Err(_) => Err(failed(std::io::ErrorKind::TimedOut.into())),
    }
}

fn parse(text: &str) -> Option<Answer> {
    let (head, body) = text.split_once("\r\n\r\n")?;
    let status = head.split_ascii_whitespace().nth(1)?.parse().ok()?;
    Some(Answer { status, body: body.to_owned() })
}

/// The value of a series without labels in Prometheus' text format; `None` if it is not there.
pub fn metric(text: &str, name: &str) -> Option<f64> {
    text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.trim().parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_is_head_and_body() {
        let answer = parse("HTTP/1.1 503 Service Unavailable\r\na: b\r\n\r\nbody\r\n\r\nmore").unwrap();
        assert_eq!(answer, Answer { status: 503, body: "body\r\n\r\nmore".to_owned() });
        assert_eq!(parse("HTTP/1.1 200 OK\r\n"), None);
    }

    #[test]
    fn a_metric_is_found_by_its_whole_name() {
        let text = "# TYPE a_total counter\na_total_b 3\na{x=\"y\"} 4\na_total 12\n";
        assert_eq!(metric(text, "a_total"), Some(12.0));
        assert_eq!(metric(text, "a"), None);
    }
}
