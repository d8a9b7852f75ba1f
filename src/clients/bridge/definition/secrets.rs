//! Separates the passwords and private keys of a definition from the rest, which may be shown.
//!
//! Each secret has a scope: the user and the addresses that it is sent to. A masked secret in an update gets the stored
//! one with the same scope, so a stored password cannot be redirected to another host.

use crate::remote::MASK;
use serde_json::Value as Json;
use std::collections::BTreeMap;
use std::ops::Range;

/// Secrets by their scopes.
pub(crate) type Secrets = BTreeMap<String, String>;

const SECRET_KEYS: [&str; 2] = ["password", "key_pem"];
/// The keys beside a secret that decide who receives it.
const SCOPE_KEYS: [&str; 4] = ["urls", "host", "port", "user"];

/// The place of the password in `[SCHEME://]USER:PASSWORD@HOST`. It extends to the last `@`, so that a password with
/// unescaped characters is covered too.
fn password_in(url: &str) -> Option<Range<usize>> {
    let end = url.rfind('@')?;
    let start = url[..end].find("://").map_or(0, |scheme| scheme + 3);
    Some(start + url[start..end].find(':')? + 1..end)
}

/// `SCHEME://USER:****@HOST:PORT`, or the same without a password.
fn authority(url: &str) -> String {
    let mut url = url.to_owned();
    password_in(&url).into_iter().for_each(|range| url.replace_range(range, MASK));
    let start = url.rfind('@').or(url.find("://").map(|scheme| scheme + 3)).unwrap_or(0);
    url.truncate(url[start..].find(['/', '?']).map_or(url.len(), |end| start + end));
    url
}

fn scope_of(value: &Json) -> String {
    match value {
        Json::Array(urls) => urls.iter().map(scope_of).collect::<Vec<_>>().join(" "),
        Json::String(text) => authority(text),
        other => other.to_string(),
    }
}

/// Calls `replace` with the scope and the text of each secret, and puts the result in its place.
fn visit(json: &mut Json, path: &str, replace: &mut dyn FnMut(String, &str) -> String) {
    match json {
        Json::Object(fields) => {
            let scope = SCOPE_KEYS.map(|key| fields.get(key).map(scope_of).unwrap_or_default()).join(" ");
            for (key, value) in fields.iter_mut().filter(|(_, value)| !value.is_null()) {
                let path = format!("{path}/{key}");
                match value {
                    Json::String(text) if SECRET_KEYS.contains(&key.as_str()) => {
                        *text = replace(format!("{path} {scope}"), text)
                    }
                    // The type is wrong, and the error about it must not repeat the value.
                    Json::Number(_) if SECRET_KEYS.contains(&key.as_str()) => *value = 0.into(),
                    _ if SECRET_KEYS.contains(&key.as_str()) => *value = Json::Array(Vec::new()),
                    _ => visit(value, &path, replace),
                }
            }
        }
        Json::Array(items) => items.iter_mut().for_each(|item| visit(item, path, replace)),
        Json::String(text)
            if text.contains("://") || ["uri", "urls", "remote"].iter().any(|key| path.ends_with(key)) =>
        {
            if let Some(range) = password_in(text) {
                let replacement = replace(format!("{path} {}", authority(text)), &text[range.clone()]);
                text.replace_range(range, &replacement);
            }
        }
        _ => {}
    }
}

/// Masks the secrets of a definition, and returns them. One that is masked already is taken from `stored`.
pub(crate) fn extract(json: &mut Json, stored: &Secrets) -> Result<Secrets, String> {
    let (mut secrets, mut is_complete) = (Secrets::new(), true);
    visit(json, "", &mut |scope, text| {
        match if text == MASK { stored.get(&scope).cloned() } else { Some(text.to_owned()) } {
            Some(secret) => drop(secrets.insert(scope, secret)),
            None => is_complete = false,
        }
        MASK.to_owned()
    });
    is_complete.then_some(secrets).ok_or_else(|| {
        "a password or key is masked, and none is stored for the same hosts and user; expected the real one".to_owned()
    })
}

/// A masked definition with its secrets put back.
pub(crate) fn reveal(masked: &Json, secrets: &Secrets) -> Json {
    let mut json = masked.clone();
    visit(&mut json, "", &mut |scope, text| secrets.get(&scope).map_or(text, |secret| secret).to_owned());
    json
}
