//! Parses Kubernetes quantities, and validates them before they are sent. The API server reports an invalid quantity as an
//! internal error, which does not help the user.

use crate::crd::BrokerCluster;
use crate::error::Error;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;

/// The suffixes for the powers of 1000, from the power -3.
const DECIMAL: [&str; 10] = ["n", "u", "m", "", "k", "M", "G", "T", "P", "E"];
/// The suffixes for the powers of 1024, from the power 1.
const BINARY: [&str; 6] = ["Ki", "Mi", "Gi", "Ti", "Pi", "Ei"];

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
    size.into_iter().chain(resources).try_for_each(|(field, Quantity(amount))| check_one(field, amount))
}

/// Checks one quantity.
///
/// # Errors
/// It is invalid.
pub fn check_one(field: String, amount: &str) -> Result<(), Error> {
    if value(amount).is_some() {
        return Ok(());
    }
    Err(Error::Invalid {
        field,
        value: format!("\"{amount}\""),
        expected: "a Kubernetes quantity, such as 10Gi, 512Mi, 1G or 100m".into(),
    })
}

/// A size in bytes. An invalid one is 0.
pub fn bytes(text: &str) -> u64 {
    value(text).unwrap_or_default() as u64
}

/// The value of a quantity. It is exact enough to compare the sizes of volumes.
pub fn value(text: &str) -> Option<f64> {
    let end = text.find(|letter: char| !letter.is_ascii_digit() && !".+-".contains(letter));
    let (number, suffix) = text.split_at(end.unwrap_or(text.len()));
    let power = |suffixes: &[&str], first: i32| {
        (first..).zip(suffixes).find_map(|(power, it)| (*it == suffix).then_some(power))
    };
    let factor = match (power(&DECIMAL, -3), power(&BINARY, 1)) {
        (Some(power), _) => 1000_f64.powi(power),
        (_, Some(power)) => 1024_f64.powi(power),
        _ => 10_f64.powi(suffix.strip_prefix(['e', 'E'])?.parse().ok()?),
    };
    Some(number.parse::<f64>().ok()? * factor)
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
            assert!(value(amount).is_some(), "{amount}");
        }
        for none in ["", "Gi", ".", "1GB", "1 GB", "1 Gi", "512mb", "1g", "1K", "1.2.3", "1e", "--1", "1Gi "]
        {
            assert!(value(none).is_none(), "{none}");
        }
        assert_eq!([value("1Gi"), value("1.5k")], [value("1024Mi"), value("15e2")]);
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
