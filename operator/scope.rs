//! The namespaces that an operator manages.

use k8s_openapi::NamespaceResourceScope;
use kube::{Api, Client, Resource};
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::fmt;
use std::str::FromStr;

/// A set of namespaces. The empty set stands for all namespaces.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scope(BTreeSet<String>);

impl Scope {
    /// Whether the operator manages this namespace.
    pub fn contains(&self, namespace: &str) -> bool {
        self.0.is_empty() || self.0.contains(namespace)
    }

    /// Whether two operators would manage the same resources.
    pub fn overlaps(&self, other: &Scope) -> bool {
        self.0.is_empty() || self.0.iter().any(|namespace| other.contains(namespace))
    }

    /// The APIs that together list all objects of a kind.
    pub fn apis<K>(&self, client: &Client) -> Vec<Api<K>>
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
    {
        if self.0.is_empty() {
            return vec![Api::all(client.clone())];
        }
        self.0.iter().map(|namespace| Api::namespaced(client.clone(), namespace)).collect()
    }
}

impl FromStr for Scope {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Self, Infallible> {
        Ok(Self(text.split(',').map(str::trim).filter(|name| !name.is_empty()).map(Into::into).collect()))
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.iter().map(String::as_str).collect::<Vec<_>>().join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scopes_overlap_if_they_share_a_namespace() {
        let overlap =
            |one: &str, other: &str| one.parse::<Scope>().unwrap().overlaps(&other.parse().unwrap());
        assert!(overlap("", "") && overlap("", "a") && overlap("a", "") && overlap("a, b", "b,c"));
        assert!(!overlap("a,b", "c"));
    }
}
