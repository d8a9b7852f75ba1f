//! Builds an entry for the broker's `token_issuers` from the API server's issuer name and public keys. The
//! broker can then verify service account tokens without access to Kubernetes.

use crate::error::Error;
use kube::Client;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

#[derive(Deserialize)]
struct Discovery {
    issuer: String,
}

#[derive(Deserialize)]
struct KeySet {
    keys: Vec<Value>,
}

/// The entry for this Kubernetes.
///
/// # Errors
/// The API server does not tell its keys.
pub async fn issuer(client: &Client) -> Result<Value, Error> {
    let Discovery { issuer } = get(client, "/.well-known/openid-configuration").await?;
    // Its `jwks_uri` is not followed: that is for others, and may be outside of the cluster.
    let KeySet { mut keys } = get(client, "/openid/v1/jwks").await?;
    // Another order, as from another API server, must not look like a new configuration.
    keys.sort_by_cached_key(Value::to_string);
    Ok(json!({
        "issuer": issuer,
        "kind": "kubernetes",
        "audience": "fairlead",
        "algorithms": ["RS256", "ES256", "ES384"],
        "jwks": json!({ "keys": keys }).to_string(),
    }))
}

async fn get<T: DeserializeOwned>(client: &Client, path: &'static str) -> Result<T, Error> {
    let mut request = http::Request::new(Vec::new());
    *request.uri_mut() = http::Uri::from_static(path);
    client.request(request).await.map_err(|error| {
        Error::Missing(format!("cannot read {path} for spec.serviceAccountLogins: {}", Error::from(error)))
    })
}
