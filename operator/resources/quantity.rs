//! Validates Kubernetes quantities before they are sent. The API server reports an invalid quantity as an
//! internal error, which does not help the user.

use crate::crd::BrokerCluster;
use crate::error::Error;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;

const SUFFIXES: [&str; 16] =
    ["", "n", "u", "m", "k", "M", "G", "T", "P", "E", "Ki", "Mi", "Gi", "Ti", "Pi", "Ei"];

/// Checks all quantities of a cluster.
///
/// # Errors
/// Names the first invalid quantity, with its field.
pub fn check(cluster: &BrokerCluster) -> Result<(), Error> {
    let spec = &cluster.spec;
    let size = [("spec.storage.size".to_owned(), &spec.storage.size)];
    let resources = [("requests", &spec.resources.requests), ("limits", &spec.resources.limits)];
    let resources = resources.into_iter().flat_map(|(list, amounts)| {
        amounts.iter().flatten().map(move |(name, amount)| (format!("spec.resources.{list}.{name}"), amount))
    });
    match size.into_iter().chain(resources).find(|(_, Quantity(amount))| !is_quantity(amount)) {
        None => Ok(()),
        Some((field, Quantity(amount))) => Err(Error::Invalid {
            field,
            value: format!("\"{amount}\""),
            expected: "a Kubernetes quantity, such as 10Gi, 512Mi, 1G or 100m".into(),
        }),
    }
}

fn is_quantity(text: &str) -> bool {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let end = unsigned.find(|letter: char| !letter.is_ascii_digit() && letter != '.');
    let (number, suffix) = unsigned.split_at(end.unwrap_or(unsigned.len()));
    let is_number =
        number.contains(|letter: char| letter.is_ascii_digit()) && number.matches('.').count() < 2;
    let exponent = suffix.strip_prefix(['e', 'E']).map(str::parse::<i32>);
    is_number && (SUFFIXES.contains(&suffix) || matches!(exponent, Some(Ok(_))))
}

#[cfg(test)]
mod tests {
    use super::super::snapshot;
    use super::*;
    use serde_json::json;

    #[test]
    fn an_amount_is_what_kubernetes_reads() {
        for amount in ["0", "10Gi", "1G", "100m", "0.5", ".5", "5.", "+1k", "-1", "1e3", "1E-3", "1E", "1Ei"]
        {
            assert!(is_quantity(amount), "{amount}");
        }
        for none in ["", "Gi", ".", "1GB", "1 GB", "1 Gi", "512mb", "1g", "1K", "1.2.3", "1e", "--1", "1Gi "]
        {
            assert!(!is_quantity(none), "{none}");
        }
    }

    #[test]
    fn a_wrong_amount_is_named_with_its_field() {
        let refused = |spec| check(&snapshot::cluster(spec)).unwrap_err().to_string();
        let storage = refused(json!({ "storage": { "size": "10GB" } }));
        assert!(
            storage.starts_with("spec.storage.size is \"10GB\": expected a Kubernetes quantity"),
            "{storage}"
        );
        let memory = refused(json!({ "resources": { "limits": { "cpu": 1, "memory": "1 Gi" } } }));
        assert!(memory.starts_with("spec.resources.limits.memory is \"1 Gi\": expected"), "{memory}");
        assert!(check(&snapshot::cluster(json!({}))).is_ok());
    }
}
