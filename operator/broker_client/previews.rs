//! Reads from a broker's OpenAPI document which requests have a preview. A broker without previews may ignore
//! `dry_run` and execute the request, so the operator cannot find that out by trying.

use http::Method;
use serde::Deserialize;
use std::collections::BTreeMap;

/// The part of the document that names the parameters of requests.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Document {
    paths: BTreeMap<String, Operations>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Operations {
    put: Operation,
    patch: Operation,
    delete: Operation,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Operation {
    parameters: Vec<Parameter>,
}

#[derive(Deserialize)]
struct Parameter {
    name: Option<String>,
}

/// The methods and path templates of the requests that have a preview.
#[derive(Default)]
pub struct Previews(Vec<(Method, String)>);

impl From<Document> for Previews {
    fn from(document: Document) -> Self {
        let mut requests = Vec::new();
        for (template, Operations { put, patch, delete }) in document.paths {
            for (method, operation) in [(Method::PUT, put), (Method::PATCH, patch), (Method::DELETE, delete)]
            {
                if operation.parameters.iter().any(|it| it.name.as_deref() == Some("dry_run")) {
                    requests.push((method, template.clone()));
                }
            }
        }
        Self(requests)
    }
}

impl Previews {
    /// Whether a request has a preview. The path may have a query.
    pub fn contains(&self, method: &Method, path: &str) -> bool {
        let segments = || path.split_once('?').map_or(path, |(path, _)| path).split('/');
        self.0.iter().filter(|(known, _)| known == method).any(|(_, template)| {
            template.split('/').count() == segments().count()
                && template.split('/').zip(segments()).all(|(part, it)| part == it || part.starts_with('{'))
        })
    }
}
