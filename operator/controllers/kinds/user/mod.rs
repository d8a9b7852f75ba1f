//! Reconciles Users: the Secret with the password, and the user in the broker. `permissions` handles the
//! user's permissions.

mod permissions;
mod topic_permissions;

use crate::broker_client::{FoundUser, WriteResult, path};
use crate::brokers::Broker;
use crate::context::Guarded;
use crate::controllers::declared::kind::{BrokerAccess, Declared, MATCHES_SPEC};
use crate::controllers::objects::declared_object::{DeclaredObject, Update};
use crate::controllers::objects::differences::Differences;
use crate::controllers::objects::limits::Limits;
use crate::controllers::tenants::confinement;
use crate::crd::{ClusterRef, DataDeletionPolicy, DeclaredStatus, EffectiveAccess, SecretName, Tenant, User};
use crate::error::Error;
use crate::events::{self, EventType};
use crate::resources::{binding_secret, config_map};
use crate::secrets;
use fairlead_arguments::compatibility::Place;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use kube::api::Api;
use kube::core::PartialObjectMeta;
use kube::runtime::reflector::ObjectRef;
use serde_json::json;
use std::borrow::Cow;
use std::collections::BTreeSet;

/// The user that a Secret belongs to.
pub fn of_secret(secret: PartialObjectMeta<Secret>) -> Option<ObjectRef<Guarded<User>>> {
    let name = secret.name_any();
    // A long name is shortened in the Secret's.
    let owner =
        secret.owner_references().iter().find(|owner| owner.kind == "User").map(|owner| owner.name.as_str());
    let user = owner.or(name.strip_suffix(binding_secret::SUFFIX))?;
    Some(ObjectRef::new(user).within(&secret.namespace()?))
}

impl Declared for User {
    const HAS_OWN_RIGHTS: bool = true;

    fn cluster_ref(&self) -> &ClusterRef {
        &self.spec.cluster_ref
    }

    fn name_in_broker(&self) -> (&str, &str) {
        ("", self.login_name())
    }

    fn confine(&self, tenant: &Tenant) -> Result<Cow<'_, Self>, Error> {
        let mut user = self.clone();
        user.spec.name = Some(confinement::user_name(self)?);
        user.spec.tenant_vhosts = Some(tenant.vhosts.clone());
        Ok(Cow::Owned(user))
    }

    fn check_references(&self, tenant: &Tenant) -> Result<(), Error> {
        confinement::check_user(tenant, self)
    }

    fn is_private(&self) -> bool {
        self.spec.tenant_vhosts.is_some()
    }

    fn declared_status(&self) -> Option<&DeclaredStatus> {
        self.status.as_ref()
    }

    fn deletion(&self) -> DataDeletionPolicy {
        self.spec.deletion_policy.into()
    }

    fn ready_message(&self, status: &DeclaredStatus) -> String {
        missing_permissions(self, status).unwrap_or(MATCHES_SPEC).into()
    }

    async fn is_up_to_date(&self, access: &BrokerAccess<'_>) -> Result<bool, Error> {
        let secret = binding_secret::name(&self.name_any());
        let version = access.context.secret_version(self.own_namespace(), &secret);
        if version.is_none() || version.as_deref() != known_version(self.status.as_ref()) {
            return Ok(false);
        }
        let Some(status) = &self.status else { return Ok(false) };
        let authority = status.binding.as_ref().and_then(|binding| binding.authority_sha256.clone());
        if authority != authority_sha256(access.broker)
            || status.binding.as_ref().is_some_and(|binding| binding.protocols != access.broker.protocols)
            || status.access != Some(permissions::access(self, status))
            || !access.broker.written_passwords.contains(self.login_name()).await
        {
            return Ok(false);
        }
        let (client, lists) = (&access.broker.client, &access.broker.lists);
        let place = path(&["api", "users", self.login_name()]);
        let there = lists.users.find(client, &place, |there| there.name == self.login_name()).await?;
        if there.is_none_or(|there| there.tags != wanted_tags(self) || has_unwanted_password(self, &there)) {
            return Ok(false);
        }
        Ok(permissions::are_up_to_date(access.broker, self, status).await?
            && limits(self).are_up_to_date(access.broker, status.has_limits).await?)
    }

    async fn apply(&self, access: &BrokerAccess<'_>, status: &mut DeclaredStatus) -> Result<bool, Error> {
        status.restricted |= !self.spec.permissions.is_empty();
        let (client, tls) = (&access.broker.client, access.broker.tls.as_ref());
        let name_of_secret = binding_secret::name(&self.name_any());
        let of_namespace: Api<Secret> = Api::namespaced(access.context.client.clone(), self.own_namespace());
        let wanted = |password: &str| {
            Ok(binding_secret::binding_secret(self, password, tls, &access.broker.protocols))
        };
        let password =
            secrets::ensure(&of_namespace, &name_of_secret, &self.spec.cluster_ref.name, wanted).await?;
        if password.is_new && status.binding.is_some() {
            let note = format!(
                "Secret '{name_of_secret}' had no password, so a new one was generated; clients can no longer log in with the old password"
            );
            events::publish(&access.context.client, self, EventType::Warning, "PasswordReplaced", &note)
                .await;
        }
        let known = known_version(Some(status)).map(ToOwned::to_owned);
        let compare = |there: &FoundUser| {
            Differences::default()
                .property("tags", json!(there.tags), json!(wanted_tags(self)))
                .property("the previous password", has_unwanted_password(self, there), false)
                .property("the Secret's version", json!(known), json!(password.version))
        };
        let object = declared_object(self, &password.text, known != password.version);
        let changed = object.apply(client, status, compare).await?;
        if !changed && !access.broker.written_passwords.contains(self.login_name()).await {
            rewrite_password(access.broker, &object).await?;
        }
        access.broker.written_passwords.insert(self.login_name()).await;
        status.binding = Some(SecretName {
            name: name_of_secret,
            resource_version: password.version,
            authority_sha256: authority_sha256(access.broker),
            protocols: access.broker.protocols.clone(),
        });
        let has_new_limits = limits(self).apply(client, &mut status.has_limits).await;
        Ok(permissions::apply(client, self, status).await? | has_new_limits? | changed)
    }

    async fn warnings(&self, _: &Broker, status: &DeclaredStatus) -> Result<Vec<String>, Error> {
        let adopted = (permissions::access(self, status) == EffectiveAccess::Adopted).then_some(
            "this user already existed in the broker, so it keeps the permissions that the spec does not list; deleting this User does not delete the login",
        );
        let access = missing_permissions(self, status).or(adopted);
        Ok(self
            .spec
            .tags
            .iter()
            .filter_map(|tag| Place::UserTag.warning(tag))
            .chain(access.map(str::to_owned))
            .collect())
    }

    async fn remove(&self, broker: &Broker, status: &mut DeclaredStatus, _: bool) -> Result<(), Error> {
        permissions::withdraw(&broker.client, self).await?;
        if status.created {
            broker.client.delete(&path(&["api", "users", self.login_name()])).await?;
        }
        Ok(())
    }
}

/// The warning for a User that has no access although its spec does not ask for that.
fn missing_permissions(user: &User, status: &DeclaredStatus) -> Option<&'static str> {
    if user.spec.access.is_some() || permissions::access(user, status) != EffectiveAccess::None {
        return None;
    }
    Some(match user.spec.tenant_vhosts {
        Some(_) => {
            "this User has no access because its permissions were removed, but it would get full \
             access if the broker's volume were replaced: set spec.access to None"
        }
        None => {
            "this User lists no permissions, so it cannot connect: add \
             `permissions: [{vhost: /, configure: '.*', write: '.*', read: '.*'}]` to its spec, or `access: None` if \
             that is intended"
        }
    })
}

fn limits(user: &User) -> Limits<'_> {
    Limits::of_user(user.login_name(), user.spec.limits.as_ref())
}

fn known_version(status: Option<&DeclaredStatus>) -> Option<&str> {
    status?.binding.as_ref()?.resource_version.as_deref()
}

fn authority_sha256(broker: &Broker) -> Option<String> {
    Some(config_map::sha256(broker.tls.as_ref()?.authority.as_deref().unwrap_or_default()))
}

/// Writes the password of an existing user again. The broker ignores the request if it already has that password.
async fn rewrite_password(broker: &Broker, user: &DeclaredObject) -> Result<(), Error> {
    if broker.client.put(&user.path, &user.body).await? == WriteResult::Updated {
        return Ok(());
    }
    // The grant of a tenant may have been withdrawn since the user was read, and the new user would have no mark.
    broker.client.delete(&user.path).await?;
    Err(Error::Waiting(format!("{} was deleted in the broker", user.what)))
}

fn declared_object(user: &User, password: &str, has_secret_changed: bool) -> DeclaredObject {
    let name = user.login_name();
    // Only a change of the Secret starts an overlap. Null keeps a running one, unless the broker has another password.
    let overlap = Some(user.spec.password_overlap_seconds).filter(|it| has_secret_changed || *it == 0);
    DeclaredObject {
        what: format!("user '{name}'"),
        path: path(&["api", "users", name]),
        body: json!({ "password": password, "tags": user.spec.tags, "previous_password_seconds": overlap }),
        mark: Declared::mark(user),
        adoption: user.spec.adoption_policy,
        update: Update::InPlace,
    }
}

fn wanted_tags(user: &User) -> BTreeSet<String> {
    user.spec.tags.iter().cloned().collect()
}

/// Whether the previous password is still valid although the overlap has been set to 0.
fn has_unwanted_password(user: &User, there: &FoundUser) -> bool {
    user.spec.password_overlap_seconds == 0 && there.previous_password_expires_at > 0
}
