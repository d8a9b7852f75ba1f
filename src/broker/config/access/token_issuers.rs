//! The configuration of trusted token issuers.

use crate::config::yaml::node::Value;
use crate::config::yaml::section::Section;
use crate::config::yaml::values::{Parsed, choice, name, secret, text};
use fairlead_tokens::{ALGORITHMS, ConsoleClient, DEFAULT_ALGORITHMS, Issuer, KeySource, Kind};

const KINDS: [(&str, Kind); 2] = [("oauth2", Kind::OAuth2), ("kubernetes", Kind::Kubernetes)];

pub(in crate::config) fn read(item: &Section) -> Issuer {
    let names_or = |key, default: &[&str]| {
        item.optional(key, names).unwrap_or_else(|| default.iter().map(|it| (*it).to_owned()).collect())
    };
    let audience = item.optional("audience", name).unwrap_or_else(|| "fairlead".to_owned());
    Issuer {
        issuer: item.required("issuer", name),
        kind: read_kind(item),
        keys: read_keys(item),
        algorithms: match item.has("algorithms") {
            true => item.values("algorithms", choice(&ALGORITHMS)),
            false => DEFAULT_ALGORITHMS.to_vec(),
        },
        user_claims: names_or("user_claim", &["sub", "client_id"]),
        scope_claims: names_or("scope_claim", &["scope", "authorization.permissions.scopes"]),
        scope_aliases: item.free("scope_aliases", |_, value| scopes(value)).unwrap_or_default(),
        scope_prefix: item.optional("scope_prefix", text).unwrap_or_else(|| format!("{audience}.")),
        console: read_console(item),
        audience,
    }
}

fn read_kind(item: &Section) -> Kind {
    let is_internal = item.optional("permissions", choice(&[("scopes", false), ("internal", true)]));
    match (item.optional("kind", choice(&KINDS)).unwrap_or_default(), is_internal) {
        (Kind::OAuth2, Some(true)) => Kind::Name,
        (Kind::Kubernetes, Some(false)) => {
            item.fault(
                "permissions",
                "scopes, expected internal, because service account tokens have no scopes",
            );
            Kind::Kubernetes
        }
        (kind, _) => kind,
    }
}

fn read_console(item: &Section) -> Option<ConsoleClient> {
    let secret = super::secret_or_file(item, "console_client_secret", "console_client_secret_file");
    let (id, scopes) = (item.optional("console_client_id", name), item.optional("console_scopes", scopes));
    if id.is_none() && (secret.is_some() || scopes.is_some()) {
        item.fault(
            "console_client_id",
            "nothing, expected a client id with console_client_secret or console_scopes",
        );
    }
    Some(ConsoleClient {
        id: id?,
        secret,
        scopes: scopes.unwrap_or_else(|| ["openid", "profile"].map(str::to_owned).into()),
    })
}

fn read_keys(item: &Section) -> KeySource {
    let [keys, file, authorities] = ["jwks", "jwks_file", "authorities"].map(|key| item.optional(key, text));
    // A URL may have a password or a key in it.
    let url = item.has("jwks_url").then(|| item.required_secret("jwks_url", secret).reveal().to_owned());
    match [keys, file, url, authorities] {
        [Some(keys), None, None, None] => KeySource::Text(keys),
        [None, Some(file), None, None] => KeySource::File(file.into()),
        [None, None, Some(url), authorities] => {
            KeySource::Url { url, authorities: authorities.map(Into::into) }
        }
        _ => {
            item.fault(
                "issuer",
                "expected exactly one of jwks, jwks_file and jwks_url, and authorities only with jwks_url",
            );
            KeySource::Text(String::new())
        }
    }
}

/// One name, or a list of them.
fn names(value: &Value) -> Parsed<Vec<String>> {
    match value {
        Value::List(items) => items.iter().map(|item| name(&item.value)).collect(),
        one => Ok(vec![name(one)?]),
    }
}

/// A list of scopes, or a string with spaces between them.
pub(super) fn scopes(value: &Value) -> Parsed<Vec<String>> {
    match value {
        Value::List(items) => items.iter().map(|item| text(&item.value)).collect(),
        one => Ok(text(one)?.split_whitespace().map(str::to_owned).collect()),
    }
}
