//! The operator's settings, from its command line or its environment.

use crate::scope::Scope;
use std::collections::BTreeMap;

/// The settings that the controllers use.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct Options {
    /// The default broker image, for BrokerClusters that do not set spec.image.
    #[arg(long, env = "FAIRLEAD_BROKER_IMAGE", global = true)]
    pub broker_image: Option<String>,
    /// The namespaces to manage, separated by commas. By default, the operator manages all namespaces.
    #[arg(long = "namespaces", env = "FAIRLEAD_NAMESPACES", default_value = "", global = true)]
    pub scope: Scope,
    /// The memory in MiB that the large resources of one namespace may take. Further ones are reported as invalid.
    #[arg(long, env = "FAIRLEAD_NAMESPACE_MEMORY_MIB", default_value = "8", global = true)]
    pub namespace_memory_mib: usize,
    /// The labels for the PodMonitors of all brokers, as a JSON object.
    #[arg(long, env = "FAIRLEAD_POD_MONITOR_LABELS", default_value = "{}", value_parser = labels, global = true)]
    pub pod_monitor_labels: BTreeMap<String, String>,
    /// Give brokers' pods no prometheus.io annotations, unless spec.monitoring.annotations is true.
    #[arg(long, env = "FAIRLEAD_NO_SCRAPE_ANNOTATIONS", global = true)]
    pub no_scrape_annotations: bool,
}

fn labels(text: &str) -> Result<BTreeMap<String, String>, String> {
    serde_json::from_str(text).map_err(|error| format!("expected a JSON object with string values: {error}"))
}
