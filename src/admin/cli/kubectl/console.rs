//! `kubectl fairlead console`: relays a local port to the broker, and hands a session to one browser.
//!
//! The relay adds no credentials, so other users of this machine see only the login form. It responds itself only to
//! a secret link, because the console keeps its session in storage that belongs to the port.

use super::tunnel::{Tunnel, agent};
use super::{cannot, random_name};
use crate::api::CtlError;
use clap::Args;
use serde_json::{Value, json};
use std::net::{Ipv4Addr, SocketAddr};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::io::{self, AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::signal::unix::{SignalKind, signal};

/// `SECRET_KEY` of the console's `api.js`.
const STORAGE_KEY: &str = "fairlead.session:/";
const REDIRECT: &str =
    "HTTP/1.1 303 See Other\r\nLocation: /\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";
/// More than the request line of the link.
const LINE_BYTES: u64 = 256;

#[derive(Args, Debug)]
pub(super) struct Console {
    /// Listen on this port of 127.0.0.1 [default: a free port]
    #[arg(long)]
    port: Option<u16>,
    /// Only print the link
    #[arg(long)]
    no_browser: bool,
}

/// A path that logs in its first visitor.
struct Link {
    path: String,
    response: String,
    is_used: AtomicBool,
}

impl Console {
    pub(super) fn run(&self, mut tunnel: Tunnel) -> Result<String, CtlError> {
        let failed = |error: io::Error| cannot("serve the console", error);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build().map_err(failed)?;
        runtime.block_on(async {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, self.port.unwrap_or(0))).await.map_err(failed)?;
            let address = listener.local_addr().map_err(failed)?;
            let link = Arc::new(Link::create(&tunnel, address)?);
            let mut terminated = signal(SignalKind::terminate()).map_err(failed)?;
            let mut interrupted = signal(SignalKind::interrupt()).map_err(failed)?;
            self.announce(&format!("http://{address}{}", link.path));
            loop {
                tokio::select! {
                    biased;
                    _ = terminated.recv() => return Ok(String::new()),
                    _ = interrupted.recv() => return Ok(String::new()),
                    reason = &mut tunnel.ended => return Err(cannot("serve the console any longer", reason.unwrap_or_default())),
                    accepted = listener.accept() => {
                        tokio::spawn(relay(accepted.map_err(failed)?.0, tunnel.address, Arc::clone(&link)));
                    }
                }
            }
        })
    }

    fn announce(&self, url: &str) {
        println!("{url}");
        eprintln!("This link logs in once. Press Ctrl+C to close the console.");
        if self.no_browser {
            return;
        }
        let default = if cfg!(target_os = "macos") { "open" } else { "xdg-open" };
        let program = std::env::var("BROWSER").ok().filter(|it| !it.is_empty()).unwrap_or(default.into());
        match Command::new(&program).arg(url).stdin(Stdio::null()).stdout(Stdio::null()).spawn() {
            Ok(mut browser) => drop(std::thread::spawn(move || browser.wait())),
            Err(error) => eprintln!("note: cannot run {program}: {error}; open the link yourself"),
        }
    }
}

impl Link {
    /// Starts a session for a browser that connects to `address`.
    fn create(tunnel: &Tunnel, address: SocketAddr) -> Result<Link, CtlError> {
        let failed = |reason: String| cannot(format!("log in as '{}'", tunnel.login.username), reason);
        // The broker names the cookie after the port in this header.
        let request = agent().post(tunnel.url("api/session")).header("host", address.to_string());
        let mut response =
            request.send(json!(tunnel.login).to_string()).map_err(|it| failed(it.to_string()))?;
        let session: Value =
            serde_json::from_reader(response.body_mut().as_reader()).map_err(|it| failed(it.to_string()))?;
        let cookie = response.headers().get("set-cookie").and_then(|value| value.to_str().ok());
        let cookie = cookie.ok_or_else(|| failed("the response has no cookie".into()))?;
        let page = format!(
            "<!doctype html><script>localStorage.setItem('{STORAGE_KEY}', {}); location.replace('/')</script>",
            session["secret"]
        );
        let response = format!(
            "HTTP/1.1 200 OK\r\nContent-Type: text/html\r\nCache-Control: no-store\r\nSet-Cookie: {cookie}\r\n\
             Content-Length: {}\r\nConnection: close\r\n\r\n{page}",
            page.len()
        );
        // The cookie applies to the directory of this path.
        Ok(Link { path: format!("/api/login-{}", random_name()?), response, is_used: AtomicBool::new(false) })
    }
}

async fn relay(mut browser: TcpStream, broker: SocketAddr, link: Arc<Link>) -> io::Result<()> {
    browser.set_nodelay(true)?;
    let (from_browser, mut to_browser) = browser.split();
    let (mut from_browser, mut line) = (BufReader::new(from_browser), Vec::new());
    if (&mut from_browser).take(LINE_BYTES).read_until(b'\n', &mut line).await? == 0 {
        return Ok(());
    }
    if line.starts_with(format!("GET {} ", link.path).as_bytes()) {
        let response = if link.is_used.swap(true, Ordering::Relaxed) { REDIRECT } else { &link.response };
        to_browser.write_all(response.as_bytes()).await?;
        return io::copy(&mut from_browser, &mut io::sink()).await.map(drop);
    }
    let mut broker = TcpStream::connect(broker).await?;
    broker.set_nodelay(true)?;
    let (mut from_broker, mut to_broker) = broker.split();
    // Browsers abort requests, and a reset can end kubectl's whole forward. Its connection is always closed cleanly.
    let requests = async {
        let _ = io::copy(&mut line.as_slice().chain(from_browser), &mut to_broker).await;
        to_broker.shutdown().await
    };
    let responses = async {
        let _ = io::copy(&mut from_broker, &mut to_browser).await;
        let _ = to_browser.shutdown().await;
        io::copy(&mut from_broker, &mut io::sink()).await.map(drop)
    };
    let (sent, received) = tokio::join!(requests, responses);
    sent.and(received)
}
