//! Clients for the Kubernetes API server. Requests have a timeout, so that a lost response cannot block the
//! operator. Callers retry.

use crate::error::Error;
use kube::{Client, Config};
use std::time::Duration;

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
    Ok(Client::try_from(config)?)
}

/// Creates a client for watches, where nothing may come for minutes. The watcher itself ends one that stays
/// silent.
///
/// # Errors
/// When there is no API server to be found in the environment.
pub async fn watches() -> Result<Client, Error> {
    Ok(Client::try_from(config().await?)?)
}

async fn config() -> Result<Config, Error> {
    let mut config = Config::infer().await.map_err(kube::Error::InferConfig)?;
    config.connect_timeout = Some(CONNECT_TIMEOUT);
    Ok(config)
}
