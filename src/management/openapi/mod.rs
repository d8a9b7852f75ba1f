//! `/api/openapi.json`: the port's routes as an OpenAPI 3.1 document. It is made from `routes.txt` and
//! `schemas.txt`, where a route takes one line.

use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use serde_json::{Value, json};
use std::sync::LazyLock;

/// The statuses with which any route under `/api` may refuse.
const REFUSALS: [&str; 6] = ["400", "401", "403", "404", "429", "503"];

/// Answers with the document.
pub(crate) async fn show() -> impl IntoResponse {
    static TEXT: LazyLock<String> = LazyLock::new(|| document().to_string());
    ([(header::CONTENT_TYPE, "application/json")], TEXT.as_str())
}

fn lines(table: &str) -> impl Iterator<Item = &str> {
    table.lines().filter(|line| !line.is_empty() && !line.starts_with('#'))
}

fn document() -> Value {
    let (schemas, mut paths) = (schemas(), json!({}));
    for (route, summary) in lines(include_str!("routes.txt")).filter_map(|line| line.split_once(" -- ")) {
        let mut words = route.split(' ');
        let method = words.next().unwrap_or_default().to_lowercase();
        let (addresses, words): (Vec<&str>, Vec<&str>) = words.partition(|word| word.starts_with('/'));
        for path in addresses {
            let mut operation = operation(path, &words, &schemas);
            let name = path.trim_start_matches("/api").replace('{', "by_").replace('}', "");
            operation["operationId"] = format!("{method}{}", name.replace(['/', '-', '.'], "_")).into();
            operation["summary"] = summary.into();
            paths[path][&method] = operation;
        }
    }
    let description = "In the shape of RabbitMQ's management API. Later versions may add members to answers.";
    json!({
        "openapi": "3.1.0",
        "info": { "title": "Fairlead", "version": env!("CARGO_PKG_VERSION"), "description": description },
        "security": [{ "password": [] }, { "token": [] }],
        "paths": paths,
        "components": {
            "schemas": schemas,
            "securitySchemes": {
                "password": { "type": "http", "scheme": "basic" },
                "token": { "type": "http", "scheme": "bearer" },
            },
        },
    })
}

fn operation(path: &str, words: &[&str], schemas: &Value) -> Value {
    let mut operation = json!({ "tags": [path.trim_start_matches("/api").split('/').nth(1)] });
    if path.starts_with("/api/") {
        operation["responses"] =
            REFUSALS.into_iter().map(|status| (status, response(status, "Error"))).collect();
    } else {
        operation["security"] = json!([]);
        operation["responses"]["503"] = response("503", "Error");
    }
    let mut parameters = Vec::new();
    for name in path.split('/').filter_map(|segment| segment.strip_prefix('{')?.strip_suffix('}')) {
        let schema = schemas["Segments"]["properties"].get(name).cloned().unwrap_or_else(|| schema("string"));
        parameters.push(json!({ "name": name, "in": "path", "required": true, "schema": schema }));
    }
    for word in words {
        if let Some(group) = word.strip_prefix('?') {
            parameters.extend(query(&schemas[group]));
        } else if let Some(body) = word.strip_prefix('<') {
            let required = schemas[body].get("required").is_some();
            operation["requestBody"] = json!({ "required": required, "content": content(body) });
        } else {
            let (status, answer) = word.split_once(':').unwrap_or((word, ""));
            operation["responses"][status] = response(status, answer);
            if answer.starts_with("list:") {
                parameters.extend(query(&schemas["List"]));
            }
        }
    }
    operation["parameters"] = parameters.into();
    operation
}

/// The members of an object as parameters of the query.
fn query(group: &Value) -> impl Iterator<Item = Value> {
    group["properties"].as_object().into_iter().flatten().map(|(name, schema)| {
        let required = group["required"].as_array().is_some_and(|names| names.contains(&json!(name)));
        let description = &group["description"];
        json!({ "name": name, "in": "query", "required": required, "schema": schema, "description": description })
    })
}

fn response(status: &str, answer: &str) -> Value {
    let description = status.parse().ok().and_then(|status: StatusCode| status.canonical_reason());
    match answer {
        "" => json!({ "description": description }),
        answer => json!({ "description": description, "content": content(answer) }),
    }
}

fn content(kind: &str) -> Value {
    match kind {
        "prometheus" => json!({ "text/plain": { "schema": schema("string") } }),
        kind => json!({ "application/json": { "schema": schema(kind) } }),
    }
}

fn schemas() -> Value {
    let (mut schemas, mut name) = (json!({}), "");
    for line in lines(include_str!("schemas.txt")) {
        if let Some((next, description)) = line.split_once(" -- ") {
            name = next;
            schemas[name] = json!({ "type": "object", "description": description });
            continue;
        }
        let (object, mut words) = (&mut schemas[name], line.split_whitespace());
        let kind = words.next().unwrap_or_default();
        for word in words {
            let member = word.trim_end_matches('!');
            object["properties"][member] = schema(kind);
            if kind == "figure" {
                object["properties"][format!("{member}_details")] = schema("Details");
            }
            if member != word {
                let before = object["required"].as_array().into_iter().flatten().cloned();
                object["required"] = before.chain([member.into()]).collect();
            }
        }
    }
    schemas
}

/// The JSON Schema of a type.
fn schema(kind: &str) -> Value {
    let between = |open, close| kind.strip_prefix::<char>(open)?.strip_suffix::<char>(close);
    if kind.contains('|') {
        json!({ "anyOf": kind.split('|').map(schema).collect::<Value>() })
    } else if let Some(item) = between('[', ']') {
        json!({ "type": "array", "items": schema(item) })
    } else if let Some(words) = between('(', ')') {
        json!({ "type": "string", "enum": words.split(',').collect::<Value>() })
    } else if let Some(item) = kind.strip_prefix("list:") {
        let names =
            ["items", "page", "page_count", "page_size", "item_count", "filtered_count", "total_count"];
        let mut members: Value = names.into_iter().map(|name| (name, schema("integer"))).collect();
        members["items"] = schema(&format!("[{item}]"));
        json!({ "oneOf": [members["items"], { "type": "object", "properties": members, "required": names }] })
    } else {
        match kind {
            "any" => json!({}),
            "integer" | "figure" => json!({ "type": "integer", "format": "int64" }),
            "string" | "number" | "boolean" | "object" | "null" => json!({ "type": kind }),
            name => json!({ "$ref": format!("#/components/schemas/{name}") }),
        }
    }
}
