//! The configuration of the services that check logins from outside.

use super::token_issuers::scopes;
use crate::config::yaml::section::Section;
use crate::config::yaml::values::{boolean, choice, duration, secret, text};
use fairlead_backends::{Hidden, HttpSettings, LdapSettings, Method, Settings, Step, UserLookup};
use fairlead_engine::auth::token::is_scope;
use fairlead_engine::auth::variables::scope_of_user;
use std::path::PathBuf;
use std::time::Duration;

pub(in crate::config) fn read(section: &Section) -> Settings {
    let names =
        section.values("order", choice(&[("internal", "internal"), ("http", "http"), ("ldap", "ldap")]));
    if names.is_empty() || names.iter().enumerate().any(|(index, name)| names[..index].contains(name)) {
        section.fault("order", "expected at least one of internal, http and ldap, and each at most once");
    }
    let mut http = section.section("http", |section| read_http(section, names.contains(&"http")));
    let mut ldap = section.section("ldap", |section| read_ldap(section, names.contains(&"ldap")));
    let step = |name| match name {
        "http" => http.take().map(Step::Http),
        "ldap" => ldap.take().map(Step::Ldap),
        _ => Some(Step::Internal),
    };
    let recheck = section.required("recheck", boolean);
    let shortest = Duration::from_secs(recheck.into());
    Settings {
        recheck,
        order: names.into_iter().filter_map(step).collect(),
        cache: section.required("cache", duration(shortest..=Duration::from_hours(24))),
        outage_limit: section
            .required("outage_limit", duration(Duration::ZERO..=Duration::from_hours(24 * 365))),
        timeout: section.required("timeout", duration(Duration::from_millis(100)..=Duration::from_secs(60))),
    }
}

fn non_empty(section: &Section, key: &'static str) -> Option<String> {
    section.optional(key, text).filter(|text| !text.is_empty())
}

/// A URL may contain a password, which the log of a reload must not show.
fn hidden(section: &Section, key: &'static str) -> Option<Hidden> {
    section.has_text(key).then(|| Hidden(section.required_secret(key, secret).reveal().to_owned()))
}

fn has_internal_permissions(section: &Section) -> bool {
    section.required("permissions", choice(&[("backend", false), ("internal", true)]))
}

/// A backend that is configured but never asked would leave its users locked out, or others let in, without a word.
fn check_use(section: &Section, key: &'static str, is_set: bool, is_used: bool) {
    match (is_set, is_used) {
        (true, false) => section.fault(key, "set, but auth_backends.order does not name this backend"),
        (false, true) => section.fault(key, "not set, but auth_backends.order names this backend"),
        _ => {}
    }
}

fn read_http(section: &Section, is_used: bool) -> Option<HttpSettings> {
    let [user, vhost, resource, topic] =
        ["user_url", "vhost_url", "resource_url", "topic_url"].map(|key| hidden(section, key));
    let method = section.required("method", choice(&[("post", Method::Post), ("get", Method::Get)]));
    let (authorities, is_internal) =
        (non_empty(section, "authorities").map(PathBuf::from), has_internal_permissions(section));
    check_use(section, "user_url", user.is_some(), is_used);
    let permissions = vhost.zip(resource).filter(|_| !is_internal);
    if is_used && !is_internal && permissions.is_none() {
        section.fault(
            "user_url",
            "set alone, expected vhost_url and resource_url too, or permissions: internal",
        );
    }
    Some(HttpSettings {
        user_url: user?,
        permission_urls: permissions,
        topic_url: topic,
        method,
        authorities,
    })
}

fn names_user(pattern: &str) -> bool {
    pattern.contains("{username}") || pattern.contains("{ad_user}")
}

fn read_ldap(section: &Section, is_used: bool) -> Option<LdapSettings> {
    let urls = section.values("urls", text);
    check_use(section, "urls", !urls.is_empty(), is_used);
    let checked = |scope: String| match is_scope(&scope) {
        true if scope_of_user(&scope, "").is_none() => Err(format!(
            "the scope {scope:?}, expected a separator between {{username}} and *, so that it matches no other user's names"
        )),
        true => Ok(scope),
        false => Err(format!("the scope {scope:?}, expected RIGHT:VHOST/NAME[/KEY] or tag:TAG")),
    };
    let user_filter = section.required("user_filter", text);
    let user = match (non_empty(section, "user_dn"), non_empty(section, "user_base")) {
        (Some(pattern), None) if names_user(&pattern) => Some(UserLookup::Pattern(pattern)),
        (None, Some(base)) if names_user(&user_filter) => {
            Some(UserLookup::Search { base, filter: user_filter })
        }
        _ => None,
    };
    if is_used && user.is_none() {
        section
            .fault("user_dn", "expected either user_dn, or user_base with user_filter, and {username} in it");
    }
    let (bind_dn, password) = (
        non_empty(section, "bind_dn"),
        super::secret_or_file(section, "bind_password", "bind_password_file").map(Hidden),
    );
    if bind_dn.is_some() != password.is_some() {
        section.conflict(["bind_dn", "bind_password"], "expected both bind_dn and bind_password, or neither");
    }
    let group_filter = section.required("group_filter", text);
    if !group_filter.contains("{dn}") && !names_user(&group_filter) {
        section.fault(
            "group_filter",
            "every user would be in every group, expected {dn} or {username} in the filter",
        );
    }
    let groups: Vec<_> = section
        .free("groups", |_, value| scopes(value)?.into_iter().map(checked).collect())
        .unwrap_or_default();
    if !groups.is_empty()
        && group_filter.contains("{dn}")
        && user.as_ref().is_some_and(|user| !user.finds_dn())
    {
        section.fault("user_dn", "not a DN, so no group could match, expected user_base and user_filter, or a group_filter without {dn}");
    }
    Some(LdapSettings {
        urls,
        start_tls: section.required("start_tls", boolean),
        authorities: non_empty(section, "authorities").map(PathBuf::from),
        searcher: bind_dn.zip(password),
        group_filter,
        groups,
        scopes: section.values("scopes", |value| checked(text(value)?)),
        has_internal_permissions: has_internal_permissions(section),
        user: user?,
    })
}
