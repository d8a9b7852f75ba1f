//! Configures the S3 client from the `AWS_*` variables.
//!
//! Only the listed variables are read, and one complete set of credentials is required. object_store would otherwise
//! ask the instance metadata service, and a backup would silently use the role of the machine.

use super::http::Connector;
use crate::api::tls_config;
use crate::backup::outcome::{Failure, Reason};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key};
use object_store::{BackoffConfig, ClientConfigKey, RetryConfig};
use std::path::Path;
use std::time::Duration;
use ureq::http::Uri;

const KEY_ID: &str = "AWS_ACCESS_KEY_ID";
const SECRET_KEY: &str = "AWS_SECRET_ACCESS_KEY";
const WEB_TOKEN_FILE: &str = "AWS_WEB_IDENTITY_TOKEN_FILE";
const ROLE: &str = "AWS_ROLE_ARN";
const AGENT_URL: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
const AGENT_TOKEN_FILE: &str = "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE";
const ALLOW_HTTP: &str = "AWS_ALLOW_HTTP";
const CHECKSUMS: &str = "AWS_REQUEST_CHECKSUM_CALCULATION";
/// A request is not repeated after this time.
const RETRY_FOR: Duration = Duration::from_secs(18);

/// An empty variable counts as not set. Secrets that come from files often end with a line break.
fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
}

/// The first of these variables that is set, with its name.
fn first_of(names: [&'static str; 2]) -> Option<(&'static str, String)> {
    names.into_iter().find_map(|name| Some((name, variable(name)?)))
}

fn invalid(name: &str, expected: &str) -> Failure {
    Reason::StorageMisconfigured.because(format!("{name} is invalid, expected {expected}"))
}

fn url(name: &str, value: String, allows_http: bool, remedy: &str) -> Result<String, Failure> {
    let uri = value.parse::<Uri>().ok().filter(|_| !value.contains(['@', '?', '#']));
    let has_valid_port =
        |uri: &Uri| uri.port().is_some() || uri.authority().map(|it| it.as_str()) == uri.host();
    let uri = uri.filter(|uri| uri.host().is_some_and(|host| !host.is_empty()) && has_valid_port(uri));
    match uri.as_ref().and_then(Uri::scheme_str) {
        Some("http") if !allows_http => Err(invalid(name, &format!("an https:// URL{remedy}"))),
        Some("http" | "https") => Ok(value),
        _ => Err(invalid(name, "a URL such as https://HOST:PORT, without credentials")),
    }
}

/// A value that is sent in a header.
fn header_value(name: &str) -> Result<Option<String>, Failure> {
    match variable(name) {
        Some(value) if !value.chars().all(|it| it.is_ascii_graphic()) => {
            Err(invalid(name, "ASCII without spaces"))
        }
        value => Ok(value),
    }
}

/// Checks a token file. object_store reads it again whenever it renews the credentials.
fn token_file(name: &str, path: String) -> Result<String, Failure> {
    let problem = match std::fs::read(&path) {
        Ok(token) if !token.is_empty() && token.iter().all(u8::is_ascii_graphic) => return Ok(path),
        Ok(_) => "expected a token without spaces or line breaks".to_owned(),
        Err(error) => error.to_string(),
    };
    Err(Reason::StorageCredentialsMissing.because(format!("cannot use {name}, {path}: {problem}")))
}

/// The values of two variables that are only useful together, or `None` if neither is set.
fn pair(names: [&str; 2]) -> Result<Option<(String, String)>, Failure> {
    match names.map(variable) {
        [Some(first), Some(second)] => Ok(Some((first, second))),
        [None, None] => Ok(None),
        _ => Err(Reason::StorageCredentialsMissing
            .because(format!("only one of {} and {} is set, expected both", names[0], names[1]))),
    }
}

fn credentials() -> Result<Vec<(Key, Option<String>)>, Failure> {
    if let Some((_, secret)) = pair([KEY_ID, SECRET_KEY])? {
        let (id, token) = (header_value(KEY_ID)?, header_value("AWS_SESSION_TOKEN")?);
        return Ok(vec![(Key::AccessKeyId, id), (Key::SecretAccessKey, Some(secret)), (Key::Token, token)]);
    }
    if let Some((file, role)) = pair([WEB_TOKEN_FILE, ROLE])? {
        const STS: &str = "AWS_ENDPOINT_URL_STS";
        return Ok(vec![
            (Key::WebIdentityTokenFile, Some(token_file(WEB_TOKEN_FILE, file)?)),
            (Key::RoleArn, Some(role)),
            (Key::RoleSessionName, variable("AWS_ROLE_SESSION_NAME").or(Some("fairlead-backup".to_owned()))),
            (Key::StsEndpoint, variable(STS).map(|value| url(STS, value, false, "")).transpose()?),
        ]);
    }
    if let Some((agent, file)) = pair([AGENT_URL, AGENT_TOKEN_FILE])? {
        return Ok(vec![
            (Key::ContainerCredentialsFullUri, Some(url(AGENT_URL, agent, true, "")?)),
            (Key::ContainerAuthorizationTokenFile, Some(token_file(AGENT_TOKEN_FILE, file)?)),
        ]);
    }
    Err(Reason::StorageCredentialsMissing.because(format!(
        "there are no credentials for the bucket, expected {KEY_ID} and {SECRET_KEY}, or the variables of IRSA or \
         EKS Pod Identity"
    )))
}

fn connector() -> Result<Connector, Failure> {
    // A machine without public CAs can still use plain HTTP or a private CA.
    let mut authorities = fairlead_tls::authorities(None).unwrap_or_default();
    if let Some(file) = variable("AWS_CA_BUNDLE") {
        let private = fairlead_tls::authorities(Some(Path::new(&file)));
        let unusable = |error| Reason::StorageMisconfigured.because(format!("AWS_CA_BUNDLE: {error}"));
        authorities.extend(private.map_err(unusable)?);
    }
    Ok(Connector(tls_config(&authorities)))
}

/// A bucket with Object Lock requires a checksum with every write, but some S3-compatible servers refuse that header.
fn sends_checksums(endpoint: Option<&str>, setting: Option<&str>) -> Result<bool, Failure> {
    let is_amazon = |host: &str| [".amazonaws.com", ".amazonaws.com.cn"].iter().any(|it| host.ends_with(it));
    match setting.map(str::to_ascii_lowercase).as_deref() {
        None => {
            Ok(endpoint
                .is_none_or(|url| url.parse::<Uri>().is_ok_and(|uri| uri.host().is_some_and(is_amazon))))
        }
        Some("when_supported") => Ok(true),
        Some("when_required") => Ok(false),
        Some(_) => Err(invalid(CHECKSUMS, "when_supported or when_required")),
    }
}

pub(super) fn builder() -> Result<AmazonS3Builder, Failure> {
    let allows_http = variable(ALLOW_HTTP).map_or(Ok(false), |value| value.parse());
    let allows_http = allows_http.map_err(|_| invalid(ALLOW_HTTP, "true or false"))?;
    let endpoint = first_of(["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"])
        .map(|(name, value)| url(name, value, allows_http, &format!(", or {ALLOW_HTTP}=true")));
    let region = first_of(["AWS_REGION", "AWS_DEFAULT_REGION"]).map(|(name, value)| {
        let is_valid = value.chars().all(|it| it.is_ascii_alphanumeric() || it == '-' || it == '_');
        if is_valid { Ok(value) } else { Err(invalid(name, "a region such as eu-west-1")) }
    });
    let endpoint = endpoint.transpose()?;
    let has_checksums = sends_checksums(endpoint.as_deref(), variable(CHECKSUMS).as_deref())?;
    let settings = [
        (Key::Checksum, has_checksums.then(|| "sha256".to_owned())),
        (Key::Endpoint, endpoint),
        (Key::Region, region.transpose()?),
        (Key::Client(ClientConfigKey::AllowHttp), Some(allows_http.to_string())),
    ];
    let backoff = BackoffConfig {
        init_backoff: Duration::from_millis(500),
        max_backoff: Duration::from_secs(3),
        base: 2.,
    };
    let builder = AmazonS3Builder::new()
        .with_retry(RetryConfig { backoff, max_retries: 6, retry_timeout: RETRY_FOR })
        .with_http_connector(connector()?);
    let set = settings.into_iter().chain(credentials()?).filter_map(|(key, value)| Some((key, value?)));
    Ok(set.fold(builder, |builder, (key, value)| builder.with_config(key, value)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_amazon_gets_checksums_by_default() {
        let endpoints =
            [None, Some("https://s3.cn-north-1.amazonaws.com.cn"), Some("https://storage.example:9000")];
        assert_eq!(endpoints.map(|it| sends_checksums(it, None).unwrap()), [true, true, false]);
        assert!(!sends_checksums(None, Some("WHEN_REQUIRED")).unwrap());
        assert!(sends_checksums(None, Some("yes")).is_err());
    }
}
