//! Checks a password by binding to a directory as its user, and derives the scopes from the user's groups.
//!
//! - `names`: fills in the patterns for DNs and filters.
//! - `version`: tells whether a login is still valid without its password.

mod names;
mod version;

pub(crate) use version::EntryVersion;

use crate::account::{Login, Question};
use crate::{Accepted, LdapSettings, Outage, Service, UserLookup};
use fairlead_auth::backend::{Grant, Permissions};
use fairlead_auth::token::tags_of_scopes;
use fairlead_auth::variables::scope_of_user;
use ldap3::{Ldap, LdapConnAsync, LdapConnSettings, LdapError, Scope, SearchEntry, SearchOptions};
use parking_lot::Mutex;
use rustls::{ClientConfig, RootCertStore};
use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

pub(crate) const NAME: &str = "ldap";
/// Asks for entries without their attributes. Spec: RFC 4511, clause 4.5.1.8.
const NO_ATTRIBUTES: [&str; 1] = ["1.1"];
const SIZE_LIMIT_EXCEEDED: u32 = 4;
const NO_SUCH_OBJECT: u32 = 32;
/// The result codes of a bind that are about the user: a constraint, no such object, an invalid DN, inappropriate or invalid
/// credentials, insufficient access, and a disabled account.
const REFUSALS: [u32; 7] = [19, NO_SUCH_OBJECT, 34, 48, 49, 50, 53];

pub(crate) struct Directory {
    settings: LdapSettings,
    tls: Option<Arc<ClientConfig>>,
    timeout: Duration,
    /// The index of the server that has last answered.
    preferred: AtomicUsize,
    /// The groups and scopes that the log has reported as granting nothing.
    reported: Mutex<HashSet<String>>,
}

impl Directory {
    pub(crate) fn new(settings: &LdapSettings, timeout: Duration) -> Result<Directory, String> {
        let is_valid = |url: &&String| {
            let address =
                url.strip_prefix("ldap://").or(url.strip_prefix("ldaps://").filter(|_| !settings.start_tls));
            address.is_some_and(|it| !it.is_empty() && !it.trim_end_matches('/').contains(['/', '@', ' ']))
        };
        if let Some(index) = settings.urls.iter().position(|url| !is_valid(&url)) {
            return Err(format!(
                "ldap.urls[{index}]: expected ldap://HOST[:PORT], or ldaps://HOST[:PORT] without start_tls"
            ));
        }
        let user_filter =
            if let UserLookup::Search { filter, .. } = &settings.user { Some(filter) } else { None };
        for (key, filter) in [("user_filter", user_filter), ("group_filter", Some(&settings.group_filter))] {
            let filled = filter.and_then(|filter| names::filter(filter, r"domain\name", "dn"));
            if filled.is_some_and(|filter| ldap3::parse_filter(filter).is_err()) {
                return Err(format!("ldap.{key}: invalid filter, expected one such as (uid={{username}})"));
            }
        }
        let has_tls = settings.start_tls || settings.urls.iter().any(|url| url.starts_with("ldaps://"));
        if !has_tls && settings.authorities.is_some() {
            return Err(
                "ldap.authorities: set for URLs without TLS, expected ldaps:// or start_tls".to_owned()
            );
        }
        let tls = has_tls
            .then(|| tls_config(settings))
            .transpose()
            .map_err(|error| format!("ldap.authorities: {error}"))?;
        Ok(Directory {
            settings: settings.clone(),
            tls,
            timeout,
            preferred: AtomicUsize::new(0),
            reported: Mutex::default(),
        })
    }

    async fn log_in_at(
        &self,
        url: &str,
        (name, password): (&str, &str),
        before: Option<&EntryVersion>,
    ) -> Result<Option<Accepted>, LdapError> {
        let mut options = LdapConnSettings::new().set_starttls(self.settings.start_tls);
        if let Some(tls) = &self.tls {
            options = options.set_config(Arc::clone(tls));
        }
        let (connection, mut ldap) = LdapConnAsync::with_settings(options, url).await?;
        tokio::spawn(connection.drive());
        let Some(dn) = self.find_user(&mut ldap, name).await? else { return Ok(None) };
        let mut version = self.read_version(&mut ldap, &dn).await?;
        let holds = |now: &Option<EntryVersion>| {
            before.zip(now.as_ref()).is_some_and(|(before, now)| before.holds_at(now))
        };
        let mut is_bound = false;
        if !holds(&version) {
            let bound = ldap.simple_bind(&dn, password).await?;
            is_bound = !REFUSALS.contains(&bound.rc);
            if is_bound {
                bound.success()?;
            } else if before.is_none() || !holds(&self.read_version(&mut ldap, &dn).await?) {
                // Otherwise another client has caused a lockout just before the bind.
                return Ok(None);
            }
        }
        if !is_bound {
            version = before.cloned();
        }
        let (tags, permissions) = match self.settings.has_internal_permissions {
            true => (Vec::new(), Permissions::Internal),
            false => self
                .scopes(&mut ldap, name, &dn)
                .await
                .map(|scopes| (tags_of_scopes(&scopes), Permissions::Scopes(scopes)))?,
        };
        // The answer is complete, whether or not the server hears the goodbye.
        let _ = ldap.unbind().await;
        Ok(Some(Accepted {
            grant: Grant { backend: NAME.to_owned(), tags, permissions },
            version,
            has_checked_password: is_bound,
        }))
    }

    /// `None` without an account for searches, or if that cannot read the entry.
    async fn read_version(&self, ldap: &mut Ldap, dn: &str) -> Result<Option<EntryVersion>, LdapError> {
        if self.settings.searcher.is_none() || !self.settings.user.finds_dn() {
            return Ok(None);
        }
        self.bind_searcher(ldap).await?;
        let mut found = ldap.search(dn, Scope::Base, "(objectClass=*)", EntryVersion::attributes()).await?;
        Ok(found.0.pop().and_then(|entry| EntryVersion::of(&SearchEntry::construct(entry))))
    }

    async fn bind_searcher(&self, ldap: &mut Ldap) -> Result<(), LdapError> {
        if let Some((dn, password)) = &self.settings.searcher {
            ldap.simple_bind(dn, &password.0).await?.success()?;
        }
        Ok(())
    }

    async fn find_user(&self, ldap: &mut Ldap, name: &str) -> Result<Option<String>, LdapError> {
        let (base, filter) = match &self.settings.user {
            UserLookup::Pattern(pattern) => return Ok(names::bind_name(pattern, name)),
            UserLookup::Search { base, filter } => (base, names::filter(filter, name, "")),
        };
        let Some(filter) = filter else { return Ok(None) };
        self.bind_searcher(ldap).await?;
        let found = ldap
            .with_search_options(SearchOptions::new().sizelimit(2))
            .search(base, Scope::Subtree, &filter, NO_ATTRIBUTES)
            .await?;
        if found.1.rc == SIZE_LIMIT_EXCEEDED {
            return Ok(None);
        }
        // A name that fits several entries identifies none of them.
        Ok(<[_; 1]>::try_from(found.success()?.0).ok().map(|[entry]| SearchEntry::construct(entry).dn))
    }

    /// Each group's own entry is tested, so that the server compares the DNs by its rules.
    async fn scopes(&self, ldap: &mut Ldap, name: &str, dn: &str) -> Result<Vec<String>, LdapError> {
        let mut scopes: Vec<&String> = self.settings.scopes.iter().collect();
        if !self.settings.groups.is_empty() {
            self.bind_searcher(ldap).await?;
        }
        if let Some(filter) = names::filter(&self.settings.group_filter, name, dn) {
            for (group, granted) in &self.settings.groups {
                let found = ldap.search(group, Scope::Base, &filter, NO_ATTRIBUTES).await?;
                if found.1.rc == NO_SUCH_OBJECT {
                    self.report_missing(group);
                } else if !found.success()?.0.is_empty() {
                    scopes.extend(granted);
                }
            }
        }
        let filled = |scope: &String| {
            let filled = scope_of_user(scope, name);
            if filled.is_none() && self.reported.lock().insert(scope.clone()) {
                tracing::warn!(
                    scope,
                    user = name,
                    "a scope grants nothing to users whose names contain its separator"
                );
            }
            filled
        };
        Ok(scopes.into_iter().filter_map(filled).collect())
    }

    fn report_missing(&self, group: &str) {
        if self.reported.lock().insert(group.to_owned()) {
            tracing::warn!(
                group,
                "a group of auth_backends.ldap.groups does not exist or cannot be read, so it grants nothing"
            );
        }
    }
}

fn tls_config(settings: &LdapSettings) -> Result<Arc<ClientConfig>, Box<dyn std::error::Error>> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(fairlead_tls::authorities(settings.authorities.as_deref())?);
    let builder = ClientConfig::builder_with_provider(fairlead_tls::provider())
        .with_safe_default_protocol_versions()?;
    Ok(Arc::new(builder.with_root_certificates(roots).with_no_client_auth()))
}

impl Service for Directory {
    fn log_in(
        &self,
        login: &Login,
        password: &str,
        before: Option<&Accepted>,
    ) -> Result<Option<Accepted>, Outage> {
        let before = before.and_then(|it| it.version.as_ref());
        // A runtime of its own ends with the request, and takes the connection with it.
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| Outage::Failed(error.to_string()))?;
        let (urls, first) = (&self.settings.urls, self.preferred.load(Ordering::Relaxed));
        let mut result = Err(Outage::Silent("there is no server".to_owned()));
        for index in (first..urls.len()).chain(0..first) {
            let (url, share) = (&urls[index], self.timeout / urls.len() as u32);
            result = match runtime.block_on(async {
                tokio::time::timeout(share, self.log_in_at(url, (&login.name, password), before)).await
            }) {
                Ok(Ok(accepted)) => Ok(accepted),
                Ok(Err(error @ LdapError::LdapResult { .. })) => {
                    Err(Outage::Failed(format!("{url}: {error}")))
                }
                Ok(Err(error)) => Err(Outage::Silent(format!("{url}: {error}"))),
                Err(_) => Err(Outage::Silent(format!("{url}: timeout"))),
            };
            if result.is_ok() {
                self.preferred.store(index, Ordering::Relaxed);
                break;
            }
        }
        // Dropping it would wait for a name lookup that hangs.
        runtime.shutdown_background();
        result
    }

    fn allows(&self, _: &Login, _: &Grant, _: &Question) -> Result<bool, Outage> {
        Ok(false)
    }

    fn checks_keys(&self) -> bool {
        false
    }

    fn knows_clients(&self) -> bool {
        false
    }

    fn ignores_spelling(&self) -> bool {
        true
    }
}
