//! Clients for the Kubernetes API server. Requests have a timeout, so that a lost response cannot block the
//! operator. Callers retry.

mod nesting;

use crate::error::Error;
use http::Response;
use http::header::CONTENT_TYPE;
use http_body_util::BodyExt;
use kube::client::{ClientBuilder, DynBody};
use kube::{Client, Config};
use nesting::Nesting;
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
    client(config)
}

/// Creates a client for watches, where nothing may come for minutes. The watcher itself ends one that stays
/// silent.
///
/// # Errors
/// When there is no API server to be found in the environment.
pub async fn watches() -> Result<Client, Error> {
    client(config().await?)
}

fn client(config: Config) -> Result<Client, Error> {
    let limit = MapResponseLayer::new(|response: Response<Box<DynBody>>| {
        let is_json = response
            .headers()
            .get(CONTENT_TYPE)
            .is_some_and(|it| it.as_bytes().starts_with(b"application/json"));
        let mut nesting = Nesting::default();
        let mut filter = move |part| if is_json { nesting.limit(part) } else { part };
        response.map(|body| body.map_frame(move |frame| frame.map_data(&mut filter)))
    });
    Ok(ClientBuilder::try_from(config)?.with_layer(&limit).build())
}

async fn config() -> Result<Config, Error> {
    let mut config = Config::infer().await.map_err(kube::Error::InferConfig)?;
    config.connect_timeout = Some(CONNECT_TIMEOUT);
    Ok(config)
}
