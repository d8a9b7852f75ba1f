//! An operator's actions, as requests of the HTTP API.

use crate::draw::settings::{DEAD_LETTER_KEY, dead_letter_exchange};
use crate::model::{Answer, Preview, status_topic};
use crate::oracle::{access, previews};
use crate::plan::{Action, Condition, DELAYED_EXCHANGE, Order, Plan, Queue, Role, Settings, Step, User};
use crate::report::{Checked, reach, record};
use crate::world::World;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The beginning of the names of the copies of a queue.
pub const COPY: &str = "copy.";

/// The last dry run, which a later step carries out.
pub struct Previewed {
    order: Order,
    token: String,
    preview: Preview,
}

pub fn escape(name: &str) -> String {
    utf8_percent_encode(name, NON_ALPHANUMERIC).to_string()
}

/// The most messages that a change removes for good, by the preview in its response.
fn losses(response: &Value) -> Option<u64> {
    ["would_lose", "would_expire"].iter().map(|total| response["preview"][total].as_u64()).sum()
}

fn policy(queue: &Queue, settings: &Settings) -> Value {
    let keys = settings.iter().map(|(name, value)| (name.trim_start_matches("x-").to_owned(), value.clone()));
    let pattern: String = queue.name.chars().map(|it| format!("\\x{{{:x}}}", u32::from(it))).collect();
    json!({"pattern": format!("^{pattern}$"), "apply-to": "queues", "definition": Value::from_iter(keys)})
}

/// The routing keys with which the plan's messages may reach a queue. The dead-letter exchange routes only these, so
/// that a retry that changes a key loses its message.
fn routing_keys(plan: &Plan, queue: usize) -> BTreeSet<String> {
    let name = &*plan.queues[queue].name;
    let used =
        plan.batches().filter_map(|it| it.topic.or(it.queues.contains(&queue).then(|| name.to_owned())));
    // In a cluster, an oracle publishes too. A retry queue returns its messages by the name.
    let has_name = plan.nodes > 1 || plan.queues.iter().any(|it| it.is_retry_queue);
    let keys = used.chain([DEAD_LETTER_KEY].into_iter().chain(has_name.then_some(name)).map(str::to_owned));
    // A bridge publishes with the name of its target.
    let has_bridges = plan
        .steps
        .iter()
        .any(|it| matches!(it, Step::Administer(Order { action: Action::Bridge | Action::Park, .. })));
    let keys = keys.chain(plan.queues.iter().filter(|_| has_bridges).map(|it| it.name.clone()));
    keys.chain(plan.clients.iter().filter(|it| it.has_will).filter_map(|it| it.session).map(status_topic))
        .collect()
}

impl World {
    /// Declares the exchange that leads from a queue to the queue for its dead letters.
    pub fn route_dead_letters(&mut self, source: usize, target: usize) -> Checked {
        let (exchange, Queue { name, is_routed_by_headers, .. }) =
            (dead_letter_exchange(source), &self.plan.queues[target]);
        let (kind, bindings) = if *is_routed_by_headers {
            let arguments =
                json!({"x-match": "all-with-x", "x-last-death-queue": self.plan.queues[source].name});
            ("headers", vec![json!({"arguments": arguments})])
        } else {
            let keys = routing_keys(&self.plan, self.model.source(source));
            ("direct", keys.iter().map(|key| json!({"routing_key": key})).collect())
        };
        let name = name.clone();
        self.demand(
            0,
            &format!("PUT /api/exchanges/%2F/{exchange}"),
            &json!({"type": kind, "durable": true}).to_string(),
        )?;
        self.bind(&exchange, &name, &bindings)?;
        self.declare_copies(target, &exchange, &bindings)
    }

    fn bind(&mut self, exchange: &str, queue: &str, bindings: &[Value]) -> Checked {
        let request = format!("POST /api/bindings/%2F/e/{exchange}/q/{}", escape(queue));
        bindings.iter().try_for_each(|body| self.demand(0, &request, &body.to_string()).map(drop))
    }

    /// Declares the copies of a queue, unless they exist.
    pub fn declare_copies(&mut self, queue: usize, exchange: &str, bindings: &[Value]) -> Checked {
        for copy in (0..self.plan.queues[queue].copies)
            .filter(|_| self.model.queues[queue].deleted_at.is_none())
            .collect::<Vec<_>>()
        {
            let name = format!("{COPY}{queue}.{copy}");
            self.demand(0, &format!("PUT /api/queues/%2F/{name}"), r#"{"durable": true}"#)?;
            self.bind(exchange, &name, bindings)?;
        }
        Ok(())
    }

    /// The definition of the bridge from a queue.
    fn bridge(&self, queue: usize) -> Value {
        let Queue { name, role, pattern, .. } = &self.plan.queues[queue];
        if *role == Role::Copies {
            return json!({"from": {"exchange": "amq.topic", "keys": [pattern]}, "to": {"queue": name}});
        }
        let source = self.model.source(queue);
        let (target, when) = match self.model.dead_letter_queue(source) {
            Some(target) if source == queue => (target, "always"),
            _ => (source, "once"),
        };
        let [from, to] = [queue, target].map(|it| json!({"queue": self.plan.queues[it].name}));
        let mut bridge = json!({"from": from, "to": to, "when": when});
        if when == "always" {
            self.plan.queues[queue]
                .bridge_options
                .iter()
                .for_each(|(name, value)| bridge[name] = value.clone());
        }
        bridge
    }

    /// The method with the path, and the body.
    fn request(&self, Order { queue: number, action, .. }: &Order) -> (String, Value) {
        let (queue, none) = (&self.plan.queues[*number], Value::Null);
        let (name, pattern) = (escape(&queue.name), queue.pattern.as_deref().unwrap_or_default());
        let on_queue = |method, rest| format!("{method} /api/queues/%2F/{name}{rest}");
        let on_policy = |method, is_operator| {
            format!("{method} /api/{}policies/%2F/{number}", if is_operator { "operator-" } else { "" })
        };
        let on_bridge = |method, rest| format!("{method} /api/bridges/%2F/{number}{rest}");
        let get =
            |mode| (on_queue("POST", "/get"), json!({"count": 10, "ackmode": mode, "encoding": "base64"}));
        let move_to =
            |it: usize| (on_queue("POST", "/move"), json!({"destination": self.plan.queues[it].name}));
        let binding = format!("/api/bindings/%2F/e/amq.topic/q/{name}");
        match action {
            Action::SetPolicy { is_operator, settings } => {
                (on_policy("PUT", *is_operator), policy(queue, settings))
            }
            Action::Overrule(settings) => {
                let mut policy = policy(queue, settings);
                policy["priority"] = 1.into();
                (format!("PUT /api/policies/%2F/{number}-2"), policy)
            }
            Action::DeleteExchange => {
                (format!("DELETE /api/exchanges/%2F/{}", dead_letter_exchange(*number)), none)
            }
            Action::DeleteDelayedExchange => (format!("DELETE /api/exchanges/%2F/{DELAYED_EXCHANGE}"), none),
            Action::DeletePolicy { is_operator } => (on_policy("DELETE", *is_operator), none),
            Action::Update(arguments) => (on_queue("PATCH", ""), json!({"arguments": arguments})),
            Action::Purge => (on_queue("DELETE", "/contents"), none),
            Action::PurgeKey => (on_queue("DELETE", "/keys?key=0"), none),
            Action::Delete => (on_queue("DELETE", ""), none),
            Action::DeleteIf(Condition::Empty) => (on_queue("DELETE", "?if-empty=true"), none),
            Action::DeleteIf(Condition::Drained) => (on_queue("DELETE", "?if-drained=true"), none),
            Action::DeleteIf(Condition::Unused) => (on_queue("DELETE", "?if-unused=true"), none),
            Action::Replicate => ("POST /api/cluster/replicate".to_owned(), json!({"queues": [queue.name]})),
            Action::Bind => (format!("POST {binding}"), json!({"routing_key": pattern})),
            // The last segment is the key in the encoding of a form, which the path encodes again.
            Action::Unbind => (
                format!("DELETE {binding}/{}", escape(&pattern.replace('#', "%23").replace('*', "%2A"))),
                none,
            ),
            Action::Pause => (on_queue("PUT", "/pause"), none),
            Action::Resume => (on_queue("PUT", "/resume"), none),
            Action::Retry => (on_queue("POST", "/retry"), json!({})),
            Action::Move => move_to(self.model.source(*number)),
            Action::Park => move_to(self.model.dead_letter_queue(*number).unwrap_or(*number)),
            Action::Discard => (on_queue("POST", "/discard"), json!({"count": 10})),
            Action::Deliver => (on_queue("POST", "/deliver"), json!({})),
            Action::DiscardKey => (on_queue("POST", "/discard"), json!({"selector": "key = '0'"})),
            Action::Edit => (on_queue("POST", "/edit"), json!({"headers": {"edited": true}})),
            Action::Browse => (on_queue("POST", "/browse"), json!({"count": 10, "encoding": "base64"})),
            Action::Summary => (on_queue("POST", "/summary"), json!({})),
            Action::Rewind => (on_queue("PUT", "/offsets/reader"), json!({"offset": 0})),
            Action::Get => get("ack_requeue_true"),
            Action::Take => get("ack_requeue_false"),
            Action::Reject => get("reject_requeue_false"),
            Action::RestartBridge => (on_bridge("POST", "/restart"), none),
            Action::Bridge => (on_bridge("PUT", ""), self.bridge(*number)),
            Action::PauseBridge => (on_bridge("POST", "/pause"), none),
            Action::ResumeBridge => (on_bridge("POST", "/resume"), none),
            Action::DeleteBridge => (on_bridge("DELETE", ""), none),
            Action::CloseConnections => {
                (format!("DELETE /api/connections/username/{}", User::Administrator.name()), none)
            }
        }
    }

    fn send(&mut self, order: &Order, query: &str) -> Checked<(Answer, Vec<u8>)> {
        let (request, mut body) = self.request(order);
        if order.action == Action::Edit {
            let browse = request.replace("/edit", "/browse");
            let (_, first) = self.http_as(User::Administrator, order.node, &browse, r#"{"truncate": 0}"#)?;
            body["id"] = serde_json::from_slice::<Value>(&first).unwrap_or_default()[0]["id"].clone();
        }
        let separator = if query.is_empty() {
            ""
        } else if request.contains('?') {
            "&"
        } else {
            "?"
        };
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let (status, body) =
            self.http_as(order.user, order.node, &format!("{request}{separator}{query}"), &body)?;
        access::check_action(&self.model, order, status)?;
        let answer = match status {
            200..300 => Answer::Done,
            400..500 => Answer::Refused,
            _ => Answer::Unknown,
        };
        let action = format!("{:?}", order.action);
        reach(format!("action: {} {answer:?}", action.split([' ', '(']).next().unwrap_or_default()));
        Ok((answer, body))
    }

    fn carry_out(&mut self, order: &Order, query: &str, preview: Option<Preview>) -> Checked<Answer> {
        let (began, taker) = (self.now(), self.begin_taking(order));
        let change = self.model.begin_change(order, preview);
        let (answer, body) = self.send(order, query)?;
        if answer == Answer::Done && (taker.is_some() || matches!(order.action, Action::Browse | Action::Get))
        {
            self.read_messages(order, taker, &body)?;
        }
        let losses = losses(&serde_json::from_slice(&body).unwrap_or_default());
        if let (Answer::Done, Some(announced)) = (answer, preview.map(|it| it.losses).or(losses)) {
            let limit = preview.filter(|_| order.action == Action::Purge);
            previews::check(&self.model, order, announced, limit.map_or(began, |it| it.began));
        }
        if answer == Answer::Done && order.action.changes_settings() && losses.is_none() && !self.is_rabbitmq
        {
            record("truth: a change does not report its effects", format_args!("{order:?}"));
        }
        self.model.end_change(change, answer, losses);
        self.model.has_unknown_change |= answer == Answer::Unknown;
        Ok(answer)
    }

    pub fn administer(&mut self, order: &Order) -> Checked<Answer> {
        self.carry_out(order, "", None)
    }

    pub fn preview(&mut self, order: Order) -> Checked {
        let began = self.now();
        let body: Value = serde_json::from_slice(&self.send(&order, "dry_run=true")?.1).unwrap_or_default();
        let preview = Preview { losses: losses(&body).unwrap_or(0), began, at: self.now() };
        self.previewed = body["preview"]["confirm"].as_str().map(|token| Previewed {
            order,
            token: escape(token),
            preview,
        });
        Ok(())
    }

    pub fn confirm(&mut self) -> Checked {
        let Some(Previewed { order, token, preview }) = self.previewed.take() else { return Ok(()) };
        let answer = self.carry_out(&order, &format!("confirm={token}"), Some(preview))?;
        reach(format!("confirmation: {answer:?}"));
        Ok(())
    }
}
