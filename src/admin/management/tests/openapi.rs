//! Compares the OpenAPI document with the router and with request validation. The tests in tests/operations/management
//! compare it with the responses.

use super::*;
use serde_json::json;
use std::collections::BTreeSet;

#[test]
fn the_document_has_every_route_and_no_other() {
    let port = Port::new(|_, _| {});
    let document = port.ask_as_guest("GET /api/openapi.json", "").json;
    let mut documented = BTreeSet::new();
    for (path, methods) in document["paths"].as_object().unwrap() {
        documented
            .extend(methods.as_object().unwrap().keys().map(|it| format!("{} {path}", it.to_uppercase())));
    }
    // A router tells its paths only in this form, and their methods when it refuses another.
    let (printed, mut routed) = (format!("{:?}", port.router), BTreeSet::new());
    for path in printed.split('"').filter(|text| text.starts_with('/')) {
        let answer = port.ask_as_guest(&format!("TRACE {}", path.replace(['{', '}'], "")), "");
        let methods =
            answer.headers.get("allow").into_iter().flat_map(|all| all.to_str().unwrap().split(','));
        routed.extend(methods.filter(|method| *method != "HEAD").map(|method| format!("{method} {path}")));
    }
    let differing: Vec<_> = routed.symmetric_difference(&documented).collect();
    assert!(differing.is_empty(), "only in the router, or only in the document: {differing:#?}");
}

#[test]
fn every_type_that_is_named_exists() {
    let document = Port::new(|_, _| {}).ask_as_guest("GET /api/openapi.json", "").json;
    let text = document.to_string();
    let referred = text.split('"').filter_map(|text| text.strip_prefix("#/components/schemas/"));
    for name in referred {
        assert!(document["components"]["schemas"][name]["properties"].is_object(), "{name}");
    }
}

/// A request type names its fields twice: in its struct, which is documented, and where it reads them.
#[test]
fn every_documented_request_field_is_validated() {
    let port = Port::new(|_, _| {});
    let document = port.ask_as_guest("GET /api/openapi.json", "").json;
    let schemas = &document["components"]["schemas"];
    let mut checked = BTreeSet::new();
    for (path, methods) in document["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            let body = &operation["requestBody"]["content"]["application/json"]["schema"]["$ref"];
            let Some(name) = body.as_str().and_then(|reference| reference.rsplit('/').next()) else {
                continue;
            };
            // An import ignores the fields that describe the export, and a parameter can have any value. A bridge is
            // deserialised into the struct that is documented.
            if ["Definitions", "NewParameter", "BridgeDefinition"].contains(&name) {
                continue;
            }
            let path =
                path.replace("{vhost}", "%2F").replace("{kind}", "q").replace("{object_kind}", "queues");
            let request = format!("{} {}", method.to_uppercase(), path.replace(['{', '}'], ""));
            for field in schemas[name]["properties"].as_object().unwrap().keys() {
                let mut body = valid_body(name, &schemas[name]);
                body[field] = json!(0.5);
                let answer = port.ask_as_guest(&request, &body.to_string());
                assert!(answer.reason().starts_with(&format!("{field} is ")), "{request} {body}: {answer:?}");
                checked.insert(format!("{name}.{field}"));
            }
        }
    }
    assert!(checked.len() > 50, "{checked:?}");
}

fn valid_body(name: &str, schema: &Value) -> Value {
    let mut body = if name == "NewUser" { json!({ "password_hash": "A".repeat(48) }) } else { json!({}) };
    for field in schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str) {
        let words = &schema["properties"][field]["enum"];
        body[field] =
            if field == "definition" { json!({}) } else { words.get(0).cloned().unwrap_or(json!("1")) };
    }
    body
}

#[test]
fn the_document_distinguishes_absent_fields_from_null_ones() {
    let document = Port::new(|_, _| {}).ask_as_guest("GET /api/openapi.json", "").json;
    let schemas = &document["components"]["schemas"];
    let queue = &schemas["Queue"]["properties"];
    assert_eq!(queue["messages"]["type"], "integer");
    assert_eq!(queue["messages_details"], json!({ "$ref": "#/components/schemas/Details" }));
    for nullable in ["policy", "exclusive_consumer_tag"] {
        assert_eq!(queue[nullable]["type"], json!(["string", "null"]), "{nullable}");
    }
    // `columns` can omit any field of a queue, including nested ones.
    assert!(schemas["Queue"]["required"].is_null() && schemas["Details"]["required"].is_null());
    assert_eq!(schemas["Error"]["required"], json!(["error", "reason"]));
}
