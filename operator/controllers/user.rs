//! Users: a Secret with a password, the user in the broker, and the user's permissions.

use super::declared::{BrokerAccess, Declared};
use super::declared_object::{DeclaredObject, Update};
use super::differences::Differences;
use crate::broker_client::{BrokerClient, FoundPermission, FoundUser, FoundVhost, ReadResult, path};
use crate::brokers::Broker;
use crate::context::Guarded;
use crate::crd::{DataDeletionPolicy, DeclaredStatus, Permission, SecretName, User};
use crate::error::Error;
use crate::events::{self, EventType};
use crate::resources::{binding_secret, config_map};
use crate::secrets;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use kube::api::Api;
use kube::core::PartialObjectMeta;
use kube::runtime::reflector::ObjectRef;
use serde_json::json;
use std::collections::BTreeSet;

const VHOSTS: &str = "/api/vhosts";

/// The user that a Secret belongs to.
pub fn of_secret(secret: PartialObjectMeta<Secret>) -> Option<ObjectRef<Guarded<User>>> {
    let name = secret.name_any();
    let user = name.strip_suffix(binding_secret::SUFFIX)?;
    Some(ObjectRef::new(user).within(&secret.namespace()?))
}

impl Declared for User {
    fn cluster(&self) -> &str {
        &self.spec.cluster_ref.name
    }

    fn name_in_broker(&self) -> (&str, &str) {
        ("", name(self))
    }

    fn declared_status(&self) -> Option<&DeclaredStatus> {
        self.status.as_ref()
    }

    fn deletion(&self) -> DataDeletionPolicy {
        self.spec.deletion_policy.into()
    }

    async fn is_up_to_date(&self, access: &BrokerAccess<'_>) -> Result<bool, Error> {
        let secret = binding_secret::name(&self.name_any());
        let version = access.context.secret_version(access.namespace, &secret);
        if version.is_none() || version.as_deref() != known_version(self.status.as_ref()) {
            return Ok(false);
        }
        let Some(status) = &self.status else { return Ok(false) };
        let authority = status.binding.as_ref().and_then(|binding| binding.authority_sha256.clone());
        if authority != authority_sha256(access.broker) || status.restricted != is_restricted(self, status) {
            return Ok(false);
        }
        let (client, lists) = (&access.broker.client, &access.broker.lists);
        let place = path(&["api", "users", name(self)]);
        let there = lists.users.find(client, &place, |there| there.name == name(self)).await?;
        if there.is_none_or(|there| there.tags != wanted_tags(self)) {
            return Ok(false);
        }
        let permissions = lists.permissions.part(client, &permissions(name(self))).await?;
        let has = |wanted: &Permission| {
            permissions.iter().any(|there| there.user == name(self) && is(there, wanted))
        };
        if gets_all(self, status) {
            return Ok(everything_in(&lists.vhosts.part(client, VHOSTS).await?).iter().all(has));
        }
        Ok(self.spec.permissions.iter().all(has))
    }

    async fn apply(&self, access: &BrokerAccess<'_>, status: &mut DeclaredStatus) -> Result<bool, Error> {
        status.restricted = is_restricted(self, status);
        let (client, tls) = (&access.broker.client, access.broker.tls.as_ref());
        let name_of_secret = binding_secret::name(&self.name_any());
        let of_namespace: Api<Secret> = Api::namespaced(access.context.client.clone(), access.namespace);
        let wanted = |password: &str| Ok(binding_secret::binding_secret(self, password, tls));
        let password = secrets::ensure(&of_namespace, &name_of_secret, self.cluster(), wanted).await?;
        if password.is_new && status.binding.is_some() {
            let note = format!(
                "Secret '{name_of_secret}' had lost its password and has a new one: who still has the old one is refused"
            );
            events::publish(&access.context.client, self, EventType::Warning, "PasswordReplaced", &note)
                .await;
        }
        let known = known_version(Some(status)).map(ToOwned::to_owned);
        let compare = |there: &FoundUser| {
            Differences::default().property("tags", json!(there.tags), json!(wanted_tags(self))).property(
                "the Secret's version",
                json!(known),
                json!(password.version),
            )
        };
        let changed = declared_object(self, &password.text).apply(client, status, compare).await?;
        status.binding = Some(SecretName {
            name: name_of_secret,
            resource_version: password.version,
            authority_sha256: authority_sha256(access.broker),
        });
        Ok(permit(client, self, status).await? || changed)
    }

    async fn remove(&self, broker: &Broker, _: &mut DeclaredStatus, _: bool) -> Result<(), Error> {
        broker.client.delete(&declared_object(self, "").path).await
    }
}

fn name(user: &User) -> &str {
    user.spec.name.as_deref().or(user.metadata.name.as_deref()).unwrap_or_default()
}

/// The path where the broker lists a user's permissions.
fn permissions(user: &str) -> String {
    path(&["api", "users", user, "permissions"])
}

fn known_version(status: Option<&DeclaredStatus>) -> Option<&str> {
    status?.binding.as_ref()?.resource_version.as_deref()
}

fn authority_sha256(broker: &Broker) -> Option<String> {
    Some(config_map::sha256(broker.tls.as_ref()?.authority.as_deref().unwrap_or_default()))
}

fn declared_object(user: &User, password: &str) -> DeclaredObject {
    let name = name(user);
    DeclaredObject {
        what: format!("user '{name}'"),
        path: path(&["api", "users", name]),
        body: json!({ "password": password, "tags": user.spec.tags }),
        adoption: user.spec.adoption_policy,
        update: Update::InPlace,
    }
}

fn wanted_tags(user: &User) -> BTreeSet<String> {
    user.spec.tags.iter().cloned().collect()
}

/// This is remembered, so that taking away the last permission does not give all of them.
fn is_restricted(user: &User, status: &DeclaredStatus) -> bool {
    status.restricted || !user.spec.permissions.is_empty()
}

/// A user without permissions gets all, like one in a configuration file. An adopted one keeps what it has.
fn gets_all(user: &User, status: &DeclaredStatus) -> bool {
    status.created && !is_restricted(user, status)
}

fn everything_in(vhosts: &[FoundVhost]) -> Vec<Permission> {
    let all = || ".*".to_owned();
    let of = |vhost| Permission { vhost, configure: all(), write: all(), read: all() };
    vhosts.iter().map(|vhost| of(vhost.name.clone())).collect()
}

async fn wanted_permissions(
    client: &BrokerClient,
    user: &User,
    status: &DeclaredStatus,
) -> Result<Vec<Permission>, Error> {
    if !gets_all(user, status) {
        return Ok(user.spec.permissions.clone());
    }
    match client.get::<Vec<FoundVhost>>(VHOSTS).await? {
        ReadResult::Found(vhosts) => Ok(everything_in(&vhosts)),
        ReadResult::Missing => Ok(Vec::new()),
        ReadResult::TooLarge => {
            Err(Error::Refused("too many virtual hosts: expected spec.permissions".into()))
        }
    }
}

/// Sets a user's permissions, and returns whether anything changed. Other permissions are deleted if this
/// object has created the user.
async fn permit(client: &BrokerClient, user: &User, status: &DeclaredStatus) -> Result<bool, Error> {
    let (name, mut changed) = (name(user), false);
    let there: Vec<FoundPermission> = match client.get(&permissions(name)).await? {
        ReadResult::Found(there) => there,
        ReadResult::Missing => Vec::new(),
        ReadResult::TooLarge => {
            return Err(Error::Refused(format!("user '{name}' has too many permissions")));
        }
    };
    let wanted = wanted_permissions(client, user, status).await?;
    for wanted in &wanted {
        if !there.iter().any(|there| is(there, wanted)) {
            let body = json!({ "configure": wanted.configure, "write": wanted.write, "read": wanted.read });
            client.put(&path(&["api", "permissions", &wanted.vhost, name]), &body).await?;
            changed = true;
        }
    }
    let unwanted =
        |there: &&FoundPermission| status.created && !wanted.iter().any(|wanted| wanted.vhost == there.vhost);
    for there in there.iter().filter(unwanted) {
        client.delete(&path(&["api", "permissions", &there.vhost, name])).await?;
        changed = true;
    }
    Ok(changed)
}

fn is(there: &FoundPermission, wanted: &Permission) -> bool {
    there.vhost == wanted.vhost
        && there.configure == wanted.configure
        && there.write == wanted.write
        && there.read == wanted.read
}

#[cfg(test)]
mod tests {
    use super::super::fake_kubernetes;
    use super::*;
    use crate::resources::snapshot;
    use axum::Router;
    use axum::http::{Method, StatusCode, Uri};
    use std::sync::{Arc, Mutex};

    #[tokio::test]
    async fn a_user_without_permissions_gets_all_unless_it_has_had_some_or_is_adopted() {
        let written = Arc::<Mutex<Vec<String>>>::default();
        let seen = Arc::clone(&written);
        let router = Router::new().fallback(move |method: Method, uri: Uri| async move {
            seen.lock().unwrap().extend(uri.path().strip_prefix("/api/permissions/").map(str::to_owned));
            match (method, uri.path()) {
                (Method::GET, VHOSTS) => (StatusCode::OK, r#"[{"name":"a"},{"name":"b"}]"#.into()),
                (Method::GET, "/api/users/old") => (StatusCode::OK, r#"{"name":"old","tags":[]}"#.into()),
                (Method::GET, _) => fake_kubernetes::nothing(),
                _ => (StatusCode::CREATED, String::new()),
            }
        });
        let (context, serving) = fake_kubernetes::context(&Arc::default(), router).await;
        let broker = context.brokers.get("shop", "broker").await.unwrap();
        let access = BrokerAccess { context: &context, namespace: "shop", broker: &broker };
        let mut status = DeclaredStatus::default();
        for (name, permissions, expected) in [
            ("old", json!([]), ""),
            ("new", json!([]), "a/new b/new"),
            ("new", json!([{ "vhost": "b" }]), "b/new"),
            ("new", json!([]), ""),
        ] {
            let spec =
                json!({ "clusterRef": { "name": "broker" }, "name": name, "permissions": permissions });
            snapshot::user(spec).apply(&access, &mut status).await.unwrap();
            assert_eq!(std::mem::take(&mut *written.lock().unwrap()).join(" "), expected);
        }
        serving.abort();
    }

    #[tokio::test]
    async fn a_password_made_again_after_its_secret_was_lost_is_reported() {
        let server = fake_kubernetes::SharedServer::default();
        let router = Router::new().fallback(async |method: Method| match method {
            Method::GET => fake_kubernetes::nothing(),
            _ => (StatusCode::CREATED, String::new()),
        });
        let (context, serving) = fake_kubernetes::context(&server, router).await;
        let broker = context.brokers.get("shop", "broker").await.unwrap();
        let access = BrokerAccess { context: &context, namespace: "shop", broker: &broker };
        let user = snapshot::user(json!({ "clusterRef": { "name": "broker" } }));
        let mut status = DeclaredStatus::default();
        let events =
            || server.lock().unwrap().writes.iter().filter(|write| write.ends_with("/events")).count();
        user.apply(&access, &mut status).await.unwrap();
        user.apply(&access, &mut status).await.unwrap();
        assert_eq!(events(), 0);
        server.lock().unwrap().objects.clear();
        user.apply(&access, &mut status).await.unwrap();
        assert_eq!(events(), 1);
        serving.abort();
    }
}
