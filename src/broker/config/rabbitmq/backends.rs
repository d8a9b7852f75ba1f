//! The keys for login backends.

use super::broker::milliseconds;
use super::conf::Setting;
use super::draft::{Draft, list};

fn backend_name(setting: &Setting) -> &str {
    setting.value.trim_start_matches("rabbit_auth_backend_")
}

/// Translates `auth_backends.N`, each of which is one name, or one for logins and one for permissions.
pub(super) fn translate(draft: &mut Draft) {
    let all = draft.take_all("auth_backends.");
    let cached = draft.take_all("auth_cache.cached_backend");
    let (has_cache, mut order) = (all.iter().any(|it| backend_name(it) == "cache"), Vec::new());
    for entry in all.chunk_by(|one, next| one.key.split('.').nth(1) == next.key.split('.').nth(1)) {
        let entry = if entry.iter().all(|it| backend_name(it) == "cache") && !cached.is_empty() {
            &cached
        } else {
            entry
        };
        let (permissions, logins): (Vec<_>, Vec<_>) = entry.iter().partition(|it| it.key.ends_with(".authz"));
        let names =
            (logins.first().map(|it| backend_name(it)), permissions.first().map(|it| backend_name(it)));
        match names {
            (Some(name @ ("internal" | "http" | "ldap")), other) if other.is_none_or(|it| it == name) => order.push(name),
            (Some(name @ ("http" | "ldap")), Some("internal")) => {
                order.push(name);
                draft.set(&format!("auth_backends.{name}.permissions"), "internal", permissions[0]);
            }
            _ => draft.refuse(
                &entry[0],
                "not supported, expected internal, http or ldap, with its own or with internal permissions; for OAuth 2, see token_issuers",
            ),
        }
    }
    if !order.is_empty() {
        if !order.contains(&"internal") {
            refuse_certificate_logins(draft);
        }
        draft.set_from_all("auth_backends.order", list(order.iter().copied()), &all);
        draft.preset("auth_backends.recheck", false);
        draft.preset("auth_backends.cache", if has_cache { "15 s" } else { "0 s" });
    }
    if has_cache {
        cached.iter().for_each(|it| draft.mark_used(it));
        draft.map("auth_cache.cache_ttl", "auth_backends.cache", "a whole number", milliseconds);
    } else {
        cached.iter().for_each(|it| draft.ignore(it, "auth_backends does not name the cache"));
    }
    for (name, translate) in [("http", http as fn(&mut Draft)), ("ldap", ldap)] {
        if order.contains(&name) {
            translate(draft);
        } else {
            draft
                .take_all(&format!("auth_{name}."))
                .iter()
                .for_each(|it| draft.ignore(it, "auth_backends does not name this backend"));
        }
    }
}

/// RabbitMQ asks its backends about the user of a certificate. Fairlead looks only among its own users. If there is another
/// mechanism, the broker is still of use, and only warns.
fn refuse_certificate_logins(draft: &mut Draft) {
    let verifies = draft.peek("ssl_options.verify").any(|it| it.value == "verify_peer");
    let external = draft.peek("auth_mechanisms.").find(|it| verifies && it.value == "EXTERNAL").cloned();
    if let Some(setting) = external.filter(|_| draft.peek("auth_mechanisms.").count() == 1) {
        draft.refuse(
            &setting,
            "EXTERNAL logs in only the broker's own users, expected internal among auth_backends, or no EXTERNAL",
        );
    }
}

fn http(draft: &mut Draft) {
    let has_tls = draft.peek("auth_http.").any(|it| it.value.starts_with("https://"));
    draft.preset("auth_backends.http.method", "get");
    draft.copy("auth_http.http_method", "auth_backends.http.method");
    for name in ["user", "vhost", "resource", "topic"] {
        draft.copy(&format!("auth_http.{name}_path"), &format!("auth_backends.http.{name}_url"));
    }
    authorities(draft, "http", has_tls);
    draft.map("auth_http.request_timeout", "auth_backends.timeout", "a whole number", milliseconds);
}

fn ldap(draft: &mut Draft) {
    let use_ssl = draft.take_flag("auth_ldap.use_ssl").inspect(|(_, setting)| draft.mark_used(setting));
    let scheme = if use_ssl.is_some_and(|(is_on, _)| is_on) { "ldaps" } else { "ldap" };
    let port = draft.take_as("auth_ldap.port", "a port number", |text| text.parse::<u16>().ok());
    let port = port.inspect(|(_, setting)| draft.mark_used(setting)).map_or(389, |(port, _)| port);
    let servers = draft.take_all("auth_ldap.servers.");
    let urls = list(servers.iter().map(|it| format!("{scheme}://{}:{port}", it.value)));
    draft.set_from_all("auth_backends.ldap.urls", urls, &servers);
    let start_tls = draft.take_flag("auth_ldap.use_starttls");
    start_tls.iter().for_each(|(is_on, setting)| draft.set("auth_backends.ldap.start_tls", *is_on, setting));
    authorities(draft, "ldap", scheme == "ldaps" || start_tls.is_some_and(|(is_on, _)| is_on));
    draft.map("auth_ldap.timeout", "auth_backends.timeout", "a whole number", milliseconds);
    find_user(draft);
    // RabbitMQ restricts the users of a directory only by queries in advanced.config, which is refused.
    draft.preset("auth_backends.ldap.scopes", list(["configure:*/*", "write:*/*", "read:*/*"]));
}

/// With an account for lookups, RabbitMQ searches for the filled-in `user_dn_pattern`. Otherwise it binds with a pattern.
fn find_user(draft: &mut Draft) {
    let [dn_pattern, bind_pattern] =
        ["auth_ldap.user_dn_pattern", "auth_ldap.user_bind_pattern"].map(|key| {
            draft.take_as(
                key,
                "a pattern with ${username}, or with ${ad_user} and optionally ${ad_domain}",
                with_variables,
            )
        });
    let lookup =
        ["auth_ldap.dn_lookup_bind.user_dn", "auth_ldap.dn_lookup_attribute"].map(|key| draft.take(key));
    if let [Some(searcher), Some(attribute)] = &lookup {
        draft.set("auth_backends.ldap.bind_dn", searcher.value.as_str(), searcher);
        draft.copy("auth_ldap.dn_lookup_bind.password", "auth_backends.ldap.bind_password");
        draft.copy("auth_ldap.dn_lookup_base", "auth_backends.ldap.user_base");
        let value =
            dn_pattern.as_ref().map_or("{username}".to_owned(), |(pattern, _)| as_filter_value(pattern));
        let filter = format!("({}={value})", attribute.value);
        draft.set("auth_backends.ldap.user_filter", filter, attribute);
        dn_pattern.iter().for_each(|(_, setting)| draft.mark_used(setting));
        bind_pattern.iter().for_each(|(_, it)| {
            draft.ignore(it, "as in RabbitMQ, a user binds with the DN that the lookup finds")
        });
        return;
    }
    let only_queries = "it only finds the DN for the queries of advanced.config";
    for setting in lookup.into_iter().chain([draft.take("auth_ldap.dn_lookup_bind.password")]).flatten() {
        draft.ignore(&setting, only_queries);
    }
    if let (Some((dn, setting)), Some((name, _))) = (&dn_pattern, &bind_pattern) {
        // RabbitMQ binds a second time with the user's DN, so this pattern can keep users out.
        if dn != name && draft.peek("auth_ldap.other_bind").all(|it| it.value == "as_user") {
            let expected = "differs from user_bind_pattern, expected only one of them, or an account in dn_lookup_bind.user_dn";
            draft.refuse(setting, expected);
        } else {
            draft.ignore(setting, only_queries);
        }
    }
    match bind_pattern.or(dn_pattern) {
        Some((pattern, setting)) => draft.set("auth_backends.ldap.user_dn", pattern, &setting),
        None => draft.preset("auth_backends.ldap.user_dn", "{username}"),
    }
}

/// A pattern with Fairlead's form of the variables. `None` if it has another variable, or none for the user.
fn with_variables(pattern: &str) -> Option<String> {
    let names = ["username", "ad_user", "ad_domain"];
    let pattern = names
        .iter()
        .fold(pattern.to_owned(), |text, name| text.replace(&format!("${{{name}}}"), &format!("{{{name}}}")));
    (!pattern.contains("${") && (pattern.contains("{username}") || pattern.contains("{ad_user}")))
        .then_some(pattern)
}

/// RabbitMQ compares an attribute with the whole text, so no character of the pattern has a meaning.
fn as_filter_value(pattern: &str) -> String {
    pattern
        .chars()
        .map(|it| if r"\*()".contains(it) { format!("\\{:x}", u32::from(it)) } else { it.to_string() })
        .collect()
}

/// The broker always verifies a backend's certificate, so it must know a private CA.
fn authorities(draft: &mut Draft, backend: &str, has_tls: bool) {
    let [file, verify] =
        ["cacertfile", "verify"].map(|key| draft.take(&format!("auth_{backend}.ssl_options.{key}")));
    if !has_tls {
        return file.iter().chain(&verify).for_each(|it| draft.ignore(it, "the backend is used without TLS"));
    }
    file.iter()
        .for_each(|it| draft.set(&format!("auth_backends.{backend}.authorities"), it.value.as_str(), it));
    match verify {
        Some(verify) if verify.value == "verify_none" && file.is_none() => draft.refuse(
            &verify,
            "the backend's certificate is always verified, expected its CA in ssl_options.cacertfile; remove this key if the OS trusts that CA",
        ),
        Some(verify) => draft.ignore(&verify, "the backend's certificate is always verified"),
        None => {}
    }
}
