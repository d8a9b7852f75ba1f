//! Publishes and takes messages over HTTP.

use crate::client::next_address;
use crate::model::{Consumer, Delivery, Outcome, Status};
use crate::oracle::{content, fate};
use crate::plan::{Action, Batch, Order, Profile, Settling, User};
use crate::report::{Checked, violation};
use crate::world::World;
use base64::prelude::{BASE64_STANDARD, Engine};
use serde::Deserialize;
use serde_json::{Value, json};

#[derive(Deserialize)]
struct Shown {
    payload: String,
    redelivered: bool,
}

impl World {
    /// The request that publishes a message, and its body.
    fn publication(&self, number: usize) -> (String, Value) {
        let message = &self.model.messages[number];
        let ((exchange, routing_key), mut headers) =
            (self.model.route(&message.address), Value::from_iter(message.headers()));
        if message.delay > 0 {
            headers[message.delay_header()] = message.delay.into();
        }
        let mut properties = json!({"delivery_mode": 1 + u8::from(message.is_persistent), "priority": message.priority, "headers": headers});
        if let Some(time) = message.time_to_live {
            properties["expiration"] = time.to_string().into();
        }
        let payload = BASE64_STANDARD.encode(content::body(number, message.size));
        let body = json!({"routing_key": routing_key, "properties": properties, "payload": payload, "payload_encoding": "base64"});
        (
            format!(
                "POST /api/exchanges/%2F/{}/publish",
                if exchange.is_empty() { "amq.default" } else { exchange }
            ),
            body,
        )
    }

    /// Publishes one message after the other, until a request fails.
    pub fn post(&mut self, Profile { user, node, .. }: Profile, mut batch: Batch) -> Checked {
        // The HTTP clients of a plan are local.
        let user = if user == User::Remote { User::Administrator } else { user };
        let connection = self.model.connect_briefly(user, node);
        while let Some(address) = next_address(&batch, &self.model) {
            batch.count -= 1;
            let number = self.model.publish(connection, &batch, address, self.now());
            let (request, body) = self.publication(number);
            let (200, answer) = self.http_as(user, node, &request, &body.to_string())? else { break };
            if serde_json::from_slice::<Value>(&answer).unwrap_or_default()["routed"] == true {
                self.model.set_status(&[number], Status::Confirmed);
            } else {
                fate::check_return(&self.model, number);
                self.model.messages[number].status = Status::RETURNED;
            }
        }
        Ok(())
    }

    /// Notes that an operator may take messages. Returns the connection that gets them.
    pub fn begin_taking(&mut self, order: &Order) -> Option<usize> {
        let settling = match order.action {
            Action::Take => Settling::Acknowledge,
            Action::Reject => Settling::Reject,
            _ => return None,
        };
        let connection = self.model.connect_briefly(order.user, order.node);
        self.model.connections[connection].consumers.push(Consumer::new(order.queue, settling, None));
        Some(connection)
    }

    /// Judges the messages in the response to a get or a browse. `taker` is what [`World::begin_taking`] has returned.
    pub fn read_messages(&mut self, order: &Order, taker: Option<usize>, response: &[u8]) -> Checked {
        let messages: Vec<Shown> = serde_json::from_slice(response)
            .or_else(|error| violation("content: a list of messages cannot be decoded", error))?;
        for Shown { payload, redelivered: is_flagged } in messages {
            let number =
                content::identify(&self.model, &BASE64_STANDARD.decode(payload).unwrap_or_default())?;
            if self.model.messages[number].entry(self.model.source(order.queue)).is_none() {
                return violation(
                    "fate: a message reaches the wrong consumer",
                    format_args!("message {number}"),
                );
            }
            let Some(connection) = taker else { continue };
            let (at, queue) = (self.now(), order.queue);
            let outcome = if order.action == Action::Take { Outcome::Consumed } else { Outcome::Rejected };
            fate::check_delivery(&self.model, number, queue, at);
            self.model
                .deliver(number, Delivery { connection, at, settled_at: at, is_flagged, queue, outcome });
        }
        Ok(())
    }
}
