//! The OpenAPI document against the router. tests/operations/management holds it against the answers.

use super::*;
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
    assert!(differing.is_empty(), "only in the router, or only in openapi/routes.txt: {differing:#?}");
}

#[test]
fn every_type_that_is_named_exists() {
    let document = Port::new(|_, _| {}).ask_as_guest("GET /api/openapi.json", "").json;
    let text = document.to_string();
    let referred = text.split('"').filter_map(|text| text.strip_prefix("#/components/schemas/"));
    let queries = include_str!("../openapi/routes.txt").split(' ').filter_map(|word| word.strip_prefix('?'));
    for name in referred.chain(queries) {
        assert!(document["components"]["schemas"][name]["properties"].is_object(), "{name}");
    }
}
