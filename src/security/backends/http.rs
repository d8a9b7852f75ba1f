//! The protocol of RabbitMQ's HTTP backend: each question is a request, and the body of its response is `allow` or `deny`.

use crate::account::{Login, Question, Subject};
use crate::{Accepted, Hidden, HttpSettings, Method, Outage, Service};
use fairlead_auth::backend::{Grant, Permissions};

use std::time::Duration;
use ureq::Agent;
use ureq::http::Uri;
use ureq::tls::{Certificate, TlsConfig};

pub(crate) const NAME: &str = "http";
const MAX_RESPONSE_BYTES: u64 = 16 << 10;

pub(crate) struct Http {
    settings: HttpSettings,
    agent: Agent,
}

impl Http {
    pub(crate) fn new(settings: &HttpSettings, timeout: Duration) -> Result<Http, String> {
        let (vhost, resource) =
            settings.permission_urls.as_ref().map(|(vhost, resource)| (vhost, resource)).unzip();
        let urls = [
            ("user", Some(&settings.user_url)),
            ("vhost", vhost),
            ("resource", resource),
            ("topic", settings.topic_url.as_ref()),
        ];
        let mut has_tls = false;
        for (name, url) in urls.into_iter().filter_map(|(name, url)| Some((name, url?))) {
            match url.0.parse::<Uri>().ok().as_ref().and_then(Uri::scheme_str) {
                Some("https") => has_tls = true,
                Some("http") => {}
                _ => {
                    return Err(format!(
                        "http.{name}_url: invalid URL, expected https://HOST/PATH or http://HOST/PATH"
                    ));
                }
            }
        }
        let authorities = match (has_tls, settings.authorities.as_deref()) {
            (true, file) => {
                fairlead_tls::authorities(file).map_err(|error| format!("http.authorities: {error}"))?
            }
            (false, None) => Vec::new(),
            (false, Some(_)) => {
                return Err("http.authorities: set for URLs without TLS, expected https://".to_owned());
            }
        };
        let tls = TlsConfig::builder()
            .unversioned_rustls_crypto_provider(fairlead_tls::provider())
            .root_certs(authorities.iter().map(|der| Certificate::from_der(der.as_ref()).to_owned()).into());
        // A redirection or a proxy from the environment would send passwords to a host that the configuration does not name.
        let config = Agent::config_builder()
            .tls_config(tls.build())
            .timeout_global(Some(timeout))
            .max_redirects(0)
            .proxy(None)
            .http_status_as_error(false);
        Ok(Http { settings: settings.clone(), agent: config.build().into() })
    }

    /// The words after `allow`, or `None` for `deny`.
    fn ask(&self, url: &Hidden, parameters: &[(&str, &str)]) -> Result<Option<Vec<String>>, Outage> {
        let parameters = parameters.iter().copied();
        let response = match self.settings.method {
            Method::Get => self.agent.get(&url.0).query_pairs(parameters).call(),
            Method::Post => self.agent.post(&url.0).send_form(parameters),
        };
        let mut response = response.map_err(outage)?;
        let status = response.status();
        if matches!(status.as_u16(), 401 | 403) {
            return Ok(None);
        }
        if !status.is_success() {
            return Err(Outage::Failed(format!("the status {status}, expected 200 OK")));
        }
        let body = response
            .body_mut()
            .with_config()
            .limit(MAX_RESPONSE_BYTES)
            .read_to_string()
            .map_err(outage)?
            .to_lowercase();
        let mut words = body.split_whitespace();
        match words.next() {
            Some("allow") => Ok(Some(words.map(str::to_owned).collect())),
            Some("deny") => Ok(None),
            _ => Err(Outage::Failed("an invalid response, expected allow or deny".to_owned())),
        }
    }
}

/// Other errors may repeat the URL, which has the password in it.
fn outage(error: ureq::Error) -> Outage {
    match error {
        ureq::Error::Io(_)
        | ureq::Error::Timeout(_)
        | ureq::Error::HostNotFound
        | ureq::Error::ConnectionFailed => Outage::Silent(error.to_string()),
        _ => Outage::Failed("the request failed, or its response is invalid".to_owned()),
    }
}

impl Service for Http {
    fn log_in(
        &self,
        login: &Login,
        password: &str,
        _: Option<&Accepted>,
    ) -> Result<Option<Accepted>, Outage> {
        let permissions =
            if self.settings.permission_urls.is_some() { Permissions::Asked } else { Permissions::Internal };
        let mut parameters = vec![("username", login.name.as_str()), ("password", password)];
        parameters.extend(login.client_id.as_deref().map(|id| ("client_id", id)));
        parameters.extend(login.vhost.as_deref().map(|vhost| ("vhost", vhost)));
        let tags = self.ask(&self.settings.user_url, &parameters)?;
        Ok(tags.map(|tags| Accepted {
            grant: Grant { backend: NAME.to_owned(), tags, permissions },
            version: None,
            has_checked_password: true,
        }))
    }

    fn allows(&self, login: &Login, grant: &Grant, question: &Question) -> Result<bool, Outage> {
        let Some((vhost_url, resource_url)) = &self.settings.permission_urls else { return Ok(false) };
        let (vhost, tags) = (question.vhost.as_str(), grant.tags.join(" "));
        let (user, client_id) = (login.name.as_str(), login.client_id.as_deref());
        let mut parameters = vec![("username", user), ("vhost", vhost), ("tags", &tags)];
        parameters.extend(client_id.map(|id| ("client_id", id)));
        let permission = match &question.subject {
            Subject::Permission(permission) => permission,
            Subject::Access(from) => {
                let from = from.to_string();
                parameters.push(("ip", &from));
                return Ok(self.ask(vhost_url, &parameters)?.is_some());
            }
        };
        parameters.extend([("name", permission.name.as_str()), ("permission", permission.right)]);
        let url = match (&permission.key, &self.settings.topic_url) {
            (Some(key), Some(url)) => {
                let variables = [("variable_map.username", user), ("variable_map.vhost", vhost)];
                parameters.extend([("resource", "topic"), ("routing_key", key)].into_iter().chain(variables));
                parameters.extend(client_id.map(|id| ("variable_map.client_id", id)));
                url
            }
            _ => {
                parameters.push(("resource", if permission.is_queue { "queue" } else { "exchange" }));
                resource_url
            }
        };
        Ok(self.ask(url, &parameters)?.is_some())
    }

    fn checks_keys(&self) -> bool {
        self.settings.topic_url.is_some()
    }

    fn knows_clients(&self) -> bool {
        true
    }
}
