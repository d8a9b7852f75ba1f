//! Wills: when an MQTT client has gone without a DISCONNECT, its will replaces its retained status.

use super::content;
use crate::model::{Connection, status_topic};
use crate::report::{Checked, reach, record};
use crate::world::World;
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};

/// Milliseconds within which the broker notices that a client has gone, and publishes its will.
const NOTICED_AFTER: u64 = 45_000;

fn retained(world: &mut World, session: usize) -> Checked<Option<usize>> {
    let query = json!({"routing_key": status_topic(session), "encoding": "base64"}).to_string();
    let page = world.demand(world.healthy_node(), "POST /api/queues/%2F/amq.mqtt.retained/browse", &query)?;
    let page: Value = serde_json::from_slice(&page).unwrap_or_default();
    let body = page[0]["payload"].as_str().and_then(|text| BASE64_STANDARD.decode(text).ok());
    body.map(|body| content::identify(&world.model, &body)).transpose()
}

/// Judges a healthy broker without alarms, after all clients with wills have gone.
pub fn check(world: &mut World) -> Checked {
    for session in 0..world.model.queues.len() {
        // A later connection cancels a will that has not been published yet.
        let last = world.model.connections.iter().rfind(|it| it.profile.session == Some(session));
        let Some(&Connection { will: Some(will), has_opened: true, .. }) = last else { continue };
        let end = world.now() + NOTICED_AFTER;
        while let found = retained(world, session)?
            && found != Some(will)
        {
            if world.now() > end {
                record(
                    "will: a client has gone, and its status is not its will",
                    format_args!("{found:?}, not {will}"),
                );
                break;
            }
            world.run_until(1_000, |_| false)?;
        }
        reach("will: checked".to_owned());
    }
    Ok(())
}
