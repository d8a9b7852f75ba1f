//! Deletes the stored users whose names the configuration file has taken over.
//!
//! Otherwise the removal of a user from the file would bring back an earlier password and earlier tags.

use fairlead_engine::Broker;
use fairlead_engine::administration::Command;
use std::sync::Arc;

/// Deletes them in the background, as soon as a node has joined its cluster.
pub(super) fn delete(broker: &Arc<Broker>) {
    let broker = Arc::clone(broker);
    tokio::spawn(async move {
        broker.joined().await;
        for user in broker.administration().hidden_users() {
            match broker.administration().administer(Command::DeleteUser { name: user.clone() }, None).await {
                Ok(_) => {
                    tracing::info!(target: "audit", audit = "change", user, "stored user replaced by the configuration")
                }
                Err(fault) => tracing::warn!(
                    user,
                    "the configuration hides a stored user, which could not be deleted: {fault}"
                ),
            }
        }
    });
}
