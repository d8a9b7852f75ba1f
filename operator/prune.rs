//! `fairlead-operator prune`: deletes the resources that were removed from a Helm release's values.
//!
//! The chart annotates its resources so that `helm uninstall` keeps them. Helm also honours that annotation
//! during an upgrade, so it never deletes them itself.
//!
//! A deletion may wait for days, Kubernetes cannot cancel it, and Helm cannot roll back to a resource that still
//! exists. A waiting deletion therefore moves to a *stand-in*: a copy of the resource with another name. The operator
//! hands the broker's object over to the stand-in, and back to the original if that is created again.

use crate::controllers::remove_finalizer_from;
use crate::crd::{Bridge, Exchange, Policy, Queue, User, Vhost};
use crate::error::Error;
use crate::kubernetes;
use crate::names::FINALIZER;
use kube::api::{Api, DeleteParams, DynamicObject, ListParams, Patch, PatchParams, PostParams};
use kube::core::{ApiResource, ObjectMeta};
use kube::{Client, ResourceExt};
use serde_json::json;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

/// The annotation of a stand-in with the UID of its original.
const STANDS_IN_FOR: &str = "fairlead.dev/stands-in-for";
/// How long the command waits for the operator. The chart's Job has a longer deadline.
const TIMEOUT: Duration = Duration::from_secs(75);
const POLL_EVERY: Duration = Duration::from_secs(1);

/// The arguments of the command.
#[derive(clap::Args)]
pub struct Prune {
    /// The name of the Helm release, which must be in this process's namespace.
    #[arg(long)]
    release: String,
    /// Delete only resources that belong to this BrokerCluster.
    #[arg(long)]
    cluster: String,
    /// The resources to keep, such as users/app.
    keep: Vec<String>,
}

impl Prune {
    /// Asks for the deletions, and waits until their names are free. The operator acts on each deletionPolicy.
    ///
    /// # Errors
    /// The API server refuses.
    pub async fn run(&self) -> Result<(), Error> {
        let client = kubernetes::requests().await?;
        let kinds = [
            ApiResource::erase::<Bridge>(&()),
            ApiResource::erase::<User>(&()),
            ApiResource::erase::<Queue>(&()),
            ApiResource::erase::<Exchange>(&()),
            ApiResource::erase::<Policy>(&()),
            ApiResource::erase::<Vhost>(&()),
        ];
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let (is_last, mut pending) = (Instant::now() >= deadline, 0);
            for kind in &kinds {
                let api = Api::default_namespaced_with(client.clone(), kind);
                pending += self.advance(&Resources { client: &client, kind, api }, is_last).await?;
            }
            if pending == 0 {
                return Ok(());
            } else if is_last {
                warn!(pending, "the operator has not finished all deletions: check that it is running");
                return Ok(());
            }
            sleep(POLL_EVERY).await;
        }
    }

    /// Takes the next step for each resource of a kind. Returns how many of them need more steps.
    async fn advance(&self, resources: &Resources<'_>, is_last: bool) -> Result<usize, Error> {
        let (objects, mut pending) = (self.list(&resources.api).await?, 0);
        for object in &objects {
            let is_deleted = object.metadata.deletion_timestamp.is_some();
            let is_ours_to_end = object.finalizers() == [FINALIZER];
            if self.keep.contains(&format!("{}/{}", resources.kind.plural, object.name_any())) {
                if is_deleted && is_ours_to_end {
                    resources.restore(object).await?;
                }
            } else if let Some(original) = object.annotations().get(STANDS_IN_FOR) {
                // The operator hands nothing over to a deleted resource.
                let has_original = objects.iter().any(|it| it.metadata.uid.as_ref() == Some(original));
                if !is_deleted && (is_last || !has_original) {
                    resources.delete(object).await?;
                }
            } else if !is_deleted {
                resources.delete(object).await?;
                pending += 1;
            } else if is_ours_to_end {
                // A deletion raises the generation, so the operator has reported that it cannot finish this one.
                let waits =
                    object.data["status"]["observedGeneration"].as_i64() == object.metadata.generation;
                // A User waits only for its broker, and its stand-in would get a new password.
                if waits && resources.kind.kind == "User" {
                    continue;
                } else if waits && !is_last {
                    resources.create(&stand_in(object)).await?;
                }
                pending += 1;
            }
        }
        Ok(pending)
    }

    async fn list(&self, api: &Api<DynamicObject>) -> Result<Vec<DynamicObject>, Error> {
        let labels =
            format!("app.kubernetes.io/name=fairlead-operator,app.kubernetes.io/instance={}", self.release);
        let mut objects = match api.list(&ListParams::default().labels(&labels)).await {
            // The CRDs may be older than this chart. A kind without a CRD has no resources.
            Err(kube::Error::Api(status)) if status.code == 404 => Vec::new(),
            listed => listed?.items,
        };
        objects.retain(|object| {
            object.annotations().get("meta.helm.sh/release-name") == Some(&self.release)
                && object.data["spec"]["clusterRef"]["name"] == self.cluster
        });
        Ok(objects)
    }
}

/// The resources of one kind in the release's namespace.
struct Resources<'a> {
    client: &'a Client,
    kind: &'a ApiResource,
    api: Api<DynamicObject>,
}

impl Resources<'_> {
    async fn delete(&self, object: &DynamicObject) -> Result<(), Error> {
        let (kind, name) = (&self.kind.kind, object.name_any());
        match self.api.delete(&name, &DeleteParams::default()).await {
            Ok(_) => info!(kind, name, "deleted a resource that is not in the Helm values"),
            Err(kube::Error::Api(status)) if status.is_not_found() => {}
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    async fn create(&self, object: &DynamicObject) -> Result<(), Error> {
        match self.api.create(&PostParams::default(), object).await {
            Ok(_) => info!(
                kind = self.kind.kind,
                name = object.name_any(),
                "created a stand-in for a deleted resource"
            ),
            Err(kube::Error::Api(status)) if status.code == 409 => {}
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// Cancels the deletion of a resource by replacing it. The object in the broker stays, with its ownership mark.
    async fn restore(&self, object: &DynamicObject) -> Result<(), Error> {
        let mut successor = copy(object);
        // Helm 4 can change only the fields that it owns, so they are applied in its name. The operator adds the finalizer.
        successor.metadata.finalizers = None;
        let mut managers = object.managed_fields().iter().filter_map(|it| it.manager.as_deref());
        let as_helm = PatchParams::apply(managers.find(|it| it.contains("helm")).unwrap_or("helm"));
        remove_finalizer_from(self.client, self.kind, object).await?;
        let (kind, name) = (&self.kind.kind, object.name_any());
        self.api.patch(&name, &as_helm, &Patch::Apply(successor)).await?;
        info!(kind, name, "replaced a deleted resource that is in the Helm values");
        Ok(())
    }
}

/// A new resource with the same name and spec.
fn copy(object: &DynamicObject) -> DynamicObject {
    let ObjectMeta { name, labels, annotations, finalizers, .. } = object.metadata.clone();
    DynamicObject {
        types: object.types.clone(),
        metadata: ObjectMeta { name, labels, annotations, finalizers, ..ObjectMeta::default() },
        data: json!({ "spec": object.data["spec"] }),
    }
}

/// A resource with another name that declares the same object in the broker.
fn stand_in(original: &DynamicObject) -> DynamicObject {
    let (mut object, name, uid) = (copy(original), original.name_any(), original.uid().unwrap_or_default());
    let start = format!("{name:.230}");
    object.metadata.name = Some(format!("{}-removed-{uid:.5}", start.trim_end_matches('.')));
    object.annotations_mut().insert(STANDS_IN_FOR.into(), uid);
    if object.data["spec"]["name"].is_null() {
        object.data["spec"]["name"] = name.into();
    }
    object
}
