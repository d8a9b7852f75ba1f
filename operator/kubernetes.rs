//! Clients for the Kubernetes API server. Requests have a timeout, so that a lost response cannot block the
//! operator. Callers retry.

mod filter;

use crate::error::Error;
use filter::Filter;
use http::Response;
use http::header::CONTENT_TYPE;
use http_body_util::BodyExt;
use kube::client::{ClientBuilder, DynBody};
use kube::{Client, Config};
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
    client(config, false)
}

/// Creates a client for watches, where nothing may come for minutes. The watcher itself ends one that stays
/// silent.
///
/// # Errors
/// When there is no API server to be found in the environment.
pub async fn watches() -> Result<Client, Error> {
    client(config().await?, true)
}

fn client(config: Config, is_for_watches: bool) -> Result<Client, Error> {
    let layer = MapResponseLayer::new(move |response: Response<Box<DynBody>>| {
        let is_json = response
            .headers()
            .get(CONTENT_TYPE)
            .is_some_and(|it| it.as_bytes().starts_with(b"application/json"));
        let mut filter = Filter::new(is_for_watches);
        let mut apply = move |part| if is_json { filter.apply(part) } else { part };
        response.map(|body| body.map_frame(move |frame| frame.map_data(&mut apply)))
    });
    Ok(ClientBuilder::try_from(config)?.with_layer(&layer).build())
}

async fn config() -> Result<Config, Error> {
    let mut config = Config::infer().await.map_err(kube::Error::InferConfig)?;
    config.connect_timeout = Some(CONNECT_TIMEOUT);
    Ok(config)
}
