//! Checks a password by binding to a directory as its user, and derives the scopes from the user's groups.

use crate::account::{Login, Question};
use crate::{LdapSettings, Outage, Service, UserLookup};
use fairlead_auth::backend::{Grant, Permissions};
use fairlead_auth::token::{literal, tags_of_scopes};
use ldap3::{
    Ldap, LdapConnAsync, LdapConnSettings, LdapError, Scope, SearchEntry, SearchOptions, dn_escape,
    ldap_escape,
};
use rustls::{ClientConfig, RootCertStore};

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
            if filter.is_some_and(|filter| ldap3::parse_filter(fill(filter, "name", "dn")).is_err()) {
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
        Ok(Directory { settings: settings.clone(), tls, timeout, preferred: AtomicUsize::new(0) })
    }

    async fn log_in_at(&self, url: &str, name: &str, password: &str) -> Result<Option<Grant>, LdapError> {
        let mut options = LdapConnSettings::new().set_starttls(self.settings.start_tls);
        if let Some(tls) = &self.tls {
            options = options.set_config(Arc::clone(tls));
        }
        let (connection, mut ldap) = LdapConnAsync::with_settings(options, url).await?;
        tokio::spawn(connection.drive());
        let Some(dn) = self.find_user(&mut ldap, name).await? else { return Ok(None) };
        let bound = ldap.simple_bind(&dn, password).await?;
        if REFUSALS.contains(&bound.rc) {
            return Ok(None);
        }
        bound.success()?;
        let (tags, permissions) = match self.settings.has_internal_permissions {
            true => (Vec::new(), Permissions::Internal),
            false => self
                .scopes(&mut ldap, name, &dn)
                .await
                .map(|scopes| (tags_of_scopes(&scopes), Permissions::Scopes(scopes)))?,
        };
        // The answer is complete, whether or not the server hears the goodbye.
        let _ = ldap.unbind().await;
        Ok(Some(Grant { backend: NAME.to_owned(), tags, permissions }))
    }

    async fn bind_searcher(&self, ldap: &mut Ldap) -> Result<(), LdapError> {
        if let Some((dn, password)) = &self.settings.searcher {
            ldap.simple_bind(dn, &password.0).await?.success()?;
        }
        Ok(())
    }

    async fn find_user(&self, ldap: &mut Ldap, name: &str) -> Result<Option<String>, LdapError> {
        let (base, filter) = match &self.settings.user {
            UserLookup::Pattern(pattern) => return Ok(Some(fill(pattern, &dn_escape(name), ""))),
            UserLookup::Search { base, filter } => (base, fill(filter, &ldap_escape(name), "")),
        };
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
        let filter = fill(&self.settings.group_filter, &ldap_escape(name), &ldap_escape(dn));
        for (group, granted) in &self.settings.groups {
            let found = ldap.search(group, Scope::Base, &filter, NO_ATTRIBUTES).await?;
            if found.1.rc != NO_SUCH_OBJECT && !found.success()?.0.is_empty() {
                scopes.extend(granted);
            }
        }
        let with_name = |scope: &String| {
            if scope.starts_with("tag:") {
                scope.clone()
            } else {
                scope.replace("{username}", &literal(name))
            }
        };
        Ok(scopes.into_iter().map(with_name).collect())
    }
}

fn tls_config(settings: &LdapSettings) -> Result<Arc<ClientConfig>, Box<dyn std::error::Error>> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(fairlead_tls::authorities(settings.authorities.as_deref())?);
    let builder = ClientConfig::builder_with_provider(fairlead_tls::provider())
        .with_safe_default_protocol_versions()?;
    Ok(Arc::new(builder.with_root_certificates(roots).with_no_client_auth()))
}

/// Replaces both variables in one pass, so that a name is never read as a variable.
fn fill(pattern: &str, name: &str, dn: &str) -> String {
    pattern.split("{username}").map(|part| part.replace("{dn}", dn)).collect::<Vec<_>>().join(name)
}

impl Service for Directory {
    fn log_in(&self, login: &Login, password: &str) -> Result<Option<Grant>, Outage> {
        // A runtime of its own ends with the request, and takes the connection with it.
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| Outage::Failed(error.to_string()))?;
        let (urls, first) = (&self.settings.urls, self.preferred.load(Ordering::Relaxed));
        let mut result = Err(Outage::Silent("there is no server".to_owned()));
        for index in (first..urls.len()).chain(0..first) {
            let (url, share) = (&urls[index], self.timeout / urls.len() as u32);
            result = match runtime.block_on(async {
                tokio::time::timeout(share, self.log_in_at(url, &login.name, password)).await
            }) {
                Ok(Ok(grant)) => Ok(grant),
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
}
