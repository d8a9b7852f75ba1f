//! Reads a resource directly from the API server. The cache can lag behind the last write, and a status based
//! on stale data would undo newer changes.

use crate::context::{Context, Guarded};
use crate::error::Error;
use k8s_openapi::NamespaceResourceScope;
use kube::api::{Api, DynamicObject};
use kube::core::{ApiResource, ObjectMeta};
use kube::{Resource, ResourceExt};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::fmt::Debug;

/// An object that was just read. If it does not fit its kind, its metadata and status are still known.
pub struct Live<K> {
    /// The object's metadata.
    pub metadata: ObjectMeta,
    /// The object's status, unchecked.
    pub status: Value,
    /// The whole object, or the error with the field that does not fit.
    pub object: Result<K, Error>,
}

impl<K> Live<K> {
    /// The status, or an empty one if it cannot be read.
    pub fn status<S: DeserializeOwned + Default>(&self) -> S {
        S::deserialize(&self.status).unwrap_or_default()
    }
}

/// Reads an object, if it is still there. One that exceeds the memory budget of its namespace counts as invalid.
///
/// # Errors
/// When the API server does not answer.
pub async fn read<K>(context: &Context, object: &Guarded<K>) -> Result<Option<Live<K>>, Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Debug + DeserializeOwned,
{
    let kind = ApiResource::erase::<K>(&());
    let namespace = object.namespace().unwrap_or_default();
    let objects: Api<DynamicObject> = Api::namespaced_with(context.client.clone(), &namespace, &kind);
    let Some(found) = objects.get_opt(&object.name_any()).await? else { return Ok(None) };
    let found: Live<K> = live(found)?;
    Ok(Some(Live { object: found.object.and_then(|it| context.budget.check(object).map(|()| it)), ..found }))
}

fn live<K: DeserializeOwned>(found: DynamicObject) -> Result<Live<K>, Error> {
    let metadata = found.metadata.clone();
    let whole = serde_json::to_value(found).map_err(|error| Error::Unreadable(error.to_string()))?;
    let status = whole["status"].clone();
    let object =
        serde_path_to_error::deserialize(whole).map_err(|error| Error::Unreadable(error.to_string()));
    Ok(Live { metadata, status, object })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::crd::{DeclaredStatus, Queue};
    use serde_json::json;

    #[test]
    fn an_object_that_does_not_fit_its_kind_names_the_field_and_keeps_its_status() {
        let queue = json!({
            "apiVersion": "fairlead.dev/v1alpha1",
            "kind": "Queue",
            "metadata": { "name": "orders", "generation": 3 },
            "spec": { "clusterRef": { "name": "broker" }, "durable": "perhaps" },
            "status": { "created": true },
        });
        let live: Live<Queue> = live(serde_json::from_value(queue).unwrap()).unwrap();
        assert_eq!(live.metadata.generation, Some(3));
        assert!(live.status::<DeclaredStatus>().created);
        let error = live.object.unwrap_err().to_string();
        assert!(error.starts_with("spec.durable: ") && error.contains("perhaps"), "{error}");
    }
}
