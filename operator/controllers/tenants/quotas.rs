//! Reports reached quotas. The status of the BrokerCluster collects the findings of its brokers, and passes them on to the
//! resources of the tenants, who cannot read that status.

use crate::broker_client::BrokerClient;
use crate::brokers::Broker;
use crate::controllers::objects::limits::Limits;
use crate::crd::{BrokerClusterStatus, Tenant};
use crate::error::{Error, truncated};
use crate::status::Fact;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use k8s_openapi::jiff::Timestamp;
use serde::Deserialize;

/// The type and the reason of the condition, which exists only while it is true.
const QUOTA_REACHED: &str = "QuotaReached";

#[derive(Deserialize)]
struct Finding {
    code: String,
    object: Object,
    summary: String,
}

#[derive(Deserialize)]
struct Object {
    name: String,
}

/// Lets a tenant's resource wait for the limits, because a queue that is created before them never counts headers.
pub async fn require_limits(client: &BrokerClient, tenant: &Tenant) -> Result<(), Error> {
    for vhost in &tenant.vhosts {
        if !Limits::of_vhost(vhost, tenant.limits.as_ref()).exist(client).await? {
            return Err(Error::Missing(format!(
                "the BrokerCluster has not set the limits of virtual host '{vhost}' yet"
            )));
        }
    }
    Ok(())
}

/// Adds the findings of one broker. Other steps report a broker that does not respond.
pub async fn collect(broker: &Broker, tenants: &[Tenant], status: &mut BrokerClusterStatus) {
    let is_wanted = |it: &Finding| {
        it.code == "quota_reached" && tenants.iter().any(|tenant| tenant.has_vhost(&it.object.name))
    };
    for finding in broker.client.search("/api/findings", is_wanted).await.unwrap_or_default() {
        // Each limit has a sentence, and the pods can have reached different limits.
        let known = status.reached_quotas.entry(finding.object.name).or_default();
        for sentence in finding.summary.split_inclusive('.').map(str::trim) {
            if !known.contains(sentence) {
                known.extend([if known.is_empty() { "" } else { " " }, sentence]);
            }
        }
    }
}

/// The message for those of the selected virtual hosts that are at a limit.
pub fn describe(status: &BrokerClusterStatus, is_selected: impl Fn(&str) -> bool) -> Option<String> {
    let selected = status.reached_quotas.iter().filter(|(vhost, _)| is_selected(vhost));
    let parts = Vec::from_iter(selected.map(|(vhost, summary)| format!("virtual host '{vhost}': {summary}")));
    (!parts.is_empty()).then(|| truncated(parts.join(" ")))
}

pub fn condition(conditions: &[Condition]) -> Option<&Condition> {
    conditions.iter().find(|it| it.type_ == QUOTA_REACHED)
}

/// Sets the condition, or removes it if there is no message.
pub fn set_condition(
    conditions: &mut Vec<Condition>,
    before: &[Condition],
    message: Option<String>,
    generation: i64,
) {
    conditions.retain(|it| it.type_ != QUOTA_REACHED);
    let fact = message.map(|message| Fact::new(QUOTA_REACHED, true, QUOTA_REACHED, message));
    conditions.extend(fact.map(|fact| fact.condition(before, generation, Timestamp::now())));
}
