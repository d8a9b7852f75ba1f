//! Clients for the Kubernetes API server. Requests have a timeout, so that a lost response cannot block the
//! operator. Callers retry.
//!
//! Any namespace can create objects that the operator reads, so every response passes `filter`. It uses `sanitizer`,
//! `trim` and `json`, and charges the cached resources to `budget`.

pub mod budget;
mod filter;
mod json;
mod sanitizer;
mod trim;

pub use json::memory;

use crate::error::Error;
use budget::Budget;
use bytes::Bytes;
use filter::Filter;
use http::Response;
use http::header::CONTENT_TYPE;
use http_body_util::BodyExt;
use kube::client::{ClientBuilder, DynBody};
use kube::{Client, Config};
use std::sync::Arc;
use std::time::Duration;
use tower::util::MapResponseLayer;

/// The timeout for connecting.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout until an answer begins, and between two parts of it.
const READ_TIMEOUT: Duration = Duration::from_secs(15);

/// Creates a client for requests that are answered at once.
///
/// # Errors
/// When there is no API server to be found in the environment.
pub async fn requests() -> Result<Client, Error> {
    let mut config = config().await?;
    config.read_timeout = Some(READ_TIMEOUT);
    config.reset_reader_on_write = true;
    config.default_retry = false;
    client(config, None)
}

/// Creates a client for watches, where nothing may come for minutes. The watcher itself ends one that stays
/// silent.
///
/// # Errors
/// When there is no API server to be found in the environment.
pub async fn watches(budget: Arc<Budget>) -> Result<Client, Error> {
    client(config().await?, Some(budget))
}

fn client(config: Config, budget: Option<Arc<Budget>>) -> Result<Client, Error> {
    let layer = MapResponseLayer::new(move |response: Response<Box<DynBody>>| {
        let is_json = response
            .headers()
            .get(CONTENT_TYPE)
            .is_some_and(|it| it.as_bytes().starts_with(b"application/json"));
        let mut filter = Filter::new(budget.clone());
        let mut apply = move |part: Bytes| if is_json { filter.apply(&part) } else { part };
        response.map(|body| body.map_frame(move |frame| frame.map_data(&mut apply)))
    });
    Ok(ClientBuilder::try_from(config)?.with_layer(&layer).build())
}

/// Returns an object as a watch with this budget would deliver it.
#[cfg(test)]
pub fn as_watched(budget: &Budget, object: &serde_json::Value) -> serde_json::Value {
    serde_json::from_str(&trim::watched(&object.to_string(), budget).unwrap()).unwrap()
}

async fn config() -> Result<Config, Error> {
    let mut config = Config::infer().await.map_err(kube::Error::InferConfig)?;
    config.connect_timeout = Some(CONNECT_TIMEOUT);
    Ok(config)
}
