//! The operator's HTTP server, with health checks for the kubelet and metrics for Prometheus.

use crate::error::Error;
use crate::metrics::Metrics;
use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use tokio::net::TcpListener;

/// Answers requests until the process ends.
///
/// # Errors
/// The port cannot be opened.
pub async fn serve(address: SocketAddr, metrics: Metrics) -> Result<(), Error> {
    let what = || format!("cannot listen on {address}");
    let listener = listen(address).await.map_err(|source| Error::System { what: what(), source })?;
    axum::serve(listener, routes(metrics)).await.map_err(|source| Error::System { what: what(), source })
}

/// The IPv6 wildcard accepts IPv4 too. A kernel without IPv6 refuses it, and gets the IPv4 wildcard instead.
async fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    match TcpListener::bind(address).await {
        Err(error) if address.ip() == Ipv6Addr::UNSPECIFIED && error.kind() != io::ErrorKind::AddrInUse => {
            TcpListener::bind((Ipv4Addr::UNSPECIFIED, address.port())).await
        }
        bound => bound,
    }
}

/// The routes of the port. A replica that waits for the lease counts as ready, because it takes over by
/// itself.
fn routes(metrics: Metrics) -> Router {
    Router::new()
        .route("/health/live", get(|| async { "ok\n" }))
        .route("/health/ready", get(|| async { "ok\n" }))
        .route("/metrics", get(text))
        .with_state(metrics)
}

async fn text(State(metrics): State<Metrics>) -> Response {
    match metrics.text() {
        Ok(text) => ([(CONTENT_TYPE, "text/plain; version=0.0.4")], text).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}
