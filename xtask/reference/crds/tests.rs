//! Renders small CRDs, and checks what the page lists and what it only refers to.

use super::*;
use serde_json::json;

/// The page for kinds with these parts, on one line and without the title.
fn page(kinds: &[(&str, Value)]) -> String {
    let definition = |(kind, parts): &(&str, Value)| {
        let schema = json!({ "openAPIV3Schema": { "description": "K", "properties": parts } });
        let versions = json!([{ "name": "v1", "schema": schema }]);
        let spec = json!({ "group": "g", "names": { "kind": kind }, "versions": versions });
        serde_json::from_value(json!({ "spec": spec })).unwrap()
    };
    let page = render(&kinds.iter().map(definition).collect::<Vec<_>>());
    page.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[track_caller]
fn assert_once(page: &str, texts: &[&str]) {
    for text in texts {
        assert_eq!(page.matches(text).count(), 1, "{text} in {page}");
    }
}

#[test]
fn fields_have_their_type_and_their_unusual_limits_and_defaults() {
    let spec = json!({ "description": "The desired state.\nMore.", "properties": {
        "a": { "type": "array", "maxItems": 2, "default": [], "description": "A.", "items": {
            "type": "object",
            "required": ["b"],
            "properties": { "b": { "type": "string", "maxLength": 9, "description": "B." } },
        } },
        "c": { "type": "string", "enum": ["X", "Y", null], "default": "X", "description": "C." },
        "d": { "type": "string", "maxLength": 255, "description": "D." },
        "e": { "type": "string", "description": "E." },
        "f": { "type": "array", "items": { "enum": ["X", "Y"] }, "description": "F." },
        "resources": { "type": "object", "description": "R.", "properties": { "limits": {} } },
    } });
    let page = page(&[("One", json!({ "spec": spec }))]);
    assert_once(&page, &["The API version is `g/v1`."]);
    assert_eq!(
        page.split_once("### One spec ").unwrap().1,
        "More. - **`spec.a`** (list of object; at most 2 entries): A. \
         - **`spec.a[].b`** (string; required; at most 9 characters): B. \
         - **`spec.c`** (one of `X`, `Y`; default `\"X\"`): C. \
         - **`spec.d`** (string): D. \
         - **`spec.e`** (string; any length): E. \
         - **`spec.f`** (list, each one of `X`, `Y`): F. \
         - **`spec.resources`** (Kubernetes `ResourceRequirements`): R."
    );
}

#[test]
fn a_shared_status_is_listed_once() {
    let parts = |name: &str| json!({ "status": { "required": [name], "properties": { name: { "type": "string" } } } });
    let page = page(&[("One", parts("a")), ("Two", parts("b")), ("Three", parts("b"))]);
    assert_once(
        &page,
        &[
            "## One K. ### One status - **`status.a`** (string):",
            "## Two K. It has the [common status](#common-status). ## Three",
            "## Common status - **`status.b`** (string):",
            "`status.b`",
        ],
    );
}

#[test]
fn a_field_is_common_only_where_it_differs_in_nothing_but_the_noun() {
    let kind = |kind, description: &str, required: &[&str]| {
        let field = json!({ "type": "boolean", "description": description });
        (kind, json!({ "spec": { "required": required, "properties": { "a": field } } }))
    };
    let page = page(&[
        kind("Vhost", "Of the virtual\nhost.", &["a"]),
        kind("Queue", "Of the queue.", &["a"]),
        kind("Policy", "Of the policy.", &["a"]),
        kind("User", "Of the user. More.", &["a"]),
        kind("Bridge", "Of the bridge.", &[]),
    ]);
    assert_eq!(page.matches("Its [common fields](#common-fields) are `spec.a`.").count(), 3);
    assert_eq!(page.matches("**`spec.a`**").count(), 3);
    assert_once(
        &page,
        &[
            "## Common fields - **`spec.a`** (boolean; required): Of the object.",
            "### User spec - **`spec.a`** (boolean; required): Of the user. More.",
            "### Bridge spec - **`spec.a`** (boolean): Of the bridge.",
        ],
    );
}

#[test]
fn an_object_refers_to_an_earlier_one_with_the_same_fields() {
    let object = |description: &str, type_: &str| json!({ "type": "object", "description": description, "properties": { "x": { "type": type_ } } });
    let one = json!({ "a": object("A.", "boolean"), "b": object("B.", "boolean") });
    let two = json!({ "c": object("C.", "boolean"), "d": object("D.", "integer") });
    let page = page(&[
        ("One", json!({ "spec": { "properties": one } })),
        ("Two", json!({ "spec": { "properties": two } })),
    ]);
    assert_eq!(page.matches(".x`").count(), 2);
    assert_once(
        &page,
        &[
            "B. It has the fields of `spec.a`.",
            "C. It has the fields of `spec.a` in [One spec](#one-spec).",
            "**`spec.d.x`** (integer)",
        ],
    );
}

#[test]
fn the_operators_own_state_is_only_named() {
    let entries = json!({ "items": { "properties": { "x": {}, "y": {} } } });
    let fields = json!({ "a": { "description": "A." }, "dataId": {}, "savedBindings": entries });
    let page = page(&[("One", json!({ "status": { "properties": fields } }))]);
    assert!(
        page.ends_with(
            "A. The operator keeps its own state in `status.dataId`, `status.savedBindings[].x` and \
             `status.savedBindings[].y`."
        ),
        "{page}"
    );
}
