//! `fairlead-operator prune`: deletes the resources that were removed from a Helm release's values.
//!
//! The chart annotates its resources so that `helm uninstall` keeps them. Helm also honours that annotation
//! during an upgrade, so it never deletes them itself.

use crate::crd::{Bridge, Exchange, Policy, Queue, User, Vhost};
use crate::error::Error;
use crate::kubernetes;
use kube::ResourceExt;
use kube::api::{Api, DeleteParams, DynamicObject, ListParams};
use kube::core::ApiResource;
use tracing::info;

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
    /// Asks for the deletions. The operator then acts on the deletionPolicy of each object.
    ///
    /// # Errors
    /// The API server refuses.
    pub async fn run(&self) -> Result<(), Error> {
        let client = kubernetes::requests().await?;
        let labels =
            format!("app.kubernetes.io/name=fairlead-operator,app.kubernetes.io/instance={}", self.release);
        let kinds = [
            ApiResource::erase::<Bridge>(&()),
            ApiResource::erase::<User>(&()),
            ApiResource::erase::<Queue>(&()),
            ApiResource::erase::<Exchange>(&()),
            ApiResource::erase::<Policy>(&()),
            ApiResource::erase::<Vhost>(&()),
        ];
        for kind in kinds {
            let objects: Api<DynamicObject> = Api::default_namespaced_with(client.clone(), &kind);
            let listed = match objects.list(&ListParams::default().labels(&labels)).await {
                // The CRDs may be older than this chart. A kind without a CRD has no resources.
                Err(kube::Error::Api(status)) if status.code == 404 => continue,
                listed => listed?,
            };
            for object in listed {
                let name = format!("{}/{}", kind.plural, object.name_any());
                let is_of_release = object.annotations().get("meta.helm.sh/release-name")
                    == Some(&self.release)
                    && object.data["spec"]["clusterRef"]["name"] == self.cluster;
                if is_of_release && !self.keep.contains(&name) {
                    match objects.delete(&object.name_any(), &DeleteParams::default()).await {
                        Err(kube::Error::Api(status)) if status.is_not_found() => {}
                        deleted => deleted.map(|_| {
                            info!(name, "deleted a resource that was removed from the Helm values")
                        })?,
                    }
                }
            }
        }
        Ok(())
    }
}
