//! Limits the memory that one Kubernetes object needs after parsing. The functions take the object's JSON text, and
//! return its replacement, or `None` if it stays as it is.

use super::budget::{ABRIDGED, Budget, Key};
use super::json::{Fields, memory};
use serde_json::json;

/// The most memory for a spec, which is enough for 1,000 bindings with arguments.
const MAX_SPEC_BYTES: usize = 2 << 20;
/// The most memory for metadata. Kubernetes limits the annotations to 256 KiB, but not the other fields.
const MAX_METADATA_BYTES: usize = 1 << 20;
/// The most memory for the metadata in a watch. If labels or owners do not fit, the periodic checks find the changes.
const MAX_WATCHED_METADATA_BYTES: usize = 6 << 10;
/// The most memory for the spec or the status of a resource that exceeds the budget.
const MAX_ABRIDGED_BYTES: usize = 12 << 10;

/// These strings replace a spec, so that the resource is reported as invalid.
const SPEC_TOO_LARGE: &str = "too large: a spec may need at most 2 MiB of memory, or about 3,500 mappings";
const METADATA_TOO_LARGE: &str =
    "too large: labels, annotations, finalizers and owners may need at most 1 MiB of memory";

/// Trims an object that a controller has requested.
pub fn requested(text: &str) -> Option<String> {
    // This is the lower of the two limits.
    if memory(text) <= MAX_METADATA_BYTES {
        return None;
    }
    let mut object = Fields::parse(text)?;
    limit_spec(&mut object);
    if memory(object.text("metadata")) > MAX_METADATA_BYTES {
        let mut metadata = Fields::parse(object.text("metadata"))?;
        metadata.remove("managedFields");
        // A controller must not act on incomplete finalizers or annotations.
        if metadata.abridge(MAX_METADATA_BYTES) && is_own_kind(&object) {
            object.set("spec", json!(METADATA_TOO_LARGE).to_string());
        }
        object.set("metadata", metadata.to_string());
    }
    Some(object.to_string())
}

/// Trims an event of a watch, or an item of the list that precedes the events.
pub fn watched(text: &str, budget: &Budget) -> Option<String> {
    let mut outer = Fields::parse(text)?;
    let Some(object) = Fields::parse(outer.text("object")) else { return for_cache(outer, false, budget) };
    outer.set("object", for_cache(object, outer.string("type") == "DELETED", budget)?);
    Some(outer.to_string())
}

fn for_cache(mut object: Fields, is_deleted: bool, budget: &Budget) -> Option<String> {
    let mut metadata = Fields::parse(object.text("metadata"))?;
    // No user of a watch reads these. The author of managed fields can also set a time that cannot be parsed.
    metadata.remove("annotations");
    metadata.remove("managedFields");
    metadata.abridge(MAX_WATCHED_METADATA_BYTES);
    if is_own_kind(&object) {
        limit_spec(&mut object);
        let (namespace, name) = (metadata.string("namespace"), metadata.string("name"));
        let key = Key { kind: object.string("kind"), namespace, name };
        let bytes = memory(object.text("spec")) + memory(object.text("status"));
        if is_deleted {
            budget.release(&key);
        }
        if is_deleted || !budget.admit(key, bytes) {
            abridge(&mut object);
            metadata.set("annotations", json!({ ABRIDGED: "" }).to_string());
        }
    }
    object.set("metadata", metadata.to_string());
    Some(object.to_string())
}

/// Keeps the small fields. They include the conditions, and the name in the broker, which no other resource may take over.
fn abridge(object: &mut Fields) {
    for key in ["spec", "status"] {
        if let Some(mut part) = Fields::parse(object.text(key)) {
            part.abridge(MAX_ABRIDGED_BYTES);
            object.set(key, part.to_string());
        }
    }
}

fn limit_spec(object: &mut Fields) {
    if is_own_kind(object) && memory(object.text("spec")) > MAX_SPEC_BYTES {
        object.set("spec", json!(SPEC_TOO_LARGE).to_string());
    }
}

fn is_own_kind(object: &Fields) -> bool {
    object.string("apiVersion").starts_with("fairlead.dev/")
}
