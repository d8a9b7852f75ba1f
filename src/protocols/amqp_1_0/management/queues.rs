//! Declares and describes queues.

use super::body::{Body, write_arguments};
use super::response::{Response, Status, entry};
use super::{Context, Pending, Progress, names};
use crate::codec::{Encoded, Writer, code};
use fairlead_arguments::declare::{Declared, REPLY_TO_PREFIX, queue_settings};
use fairlead_kernel::Refusal;
use fairlead_kernel::refusal::Resource;
use fairlead_kernel::session::{QueueDescribed, QueueLocation, Reply, Request};
use fairlead_kernel::settings::QueueSettings;

/// A request whose response describes a queue.
#[derive(Debug)]
pub(super) struct Lookup {
    name: String,
    status: Status,
    stage: Stage,
}

/// The engine request in flight. A `PUT` passes through the first four stages, and a `GET` starts at `Describe`.
#[derive(Debug)]
enum Stage {
    /// The reply to a declaration does not say whether the queue is new, but the status has to.
    CheckExistence(Box<QueueSettings>),
    Declare,
    Describe,
    Locate(Box<QueueDescribed>),
    CheckReplyAddress,
}

pub(super) fn get(name: String) -> (Pending, Request) {
    // An RPC server asks for a direct reply-to address to learn whether the requester still waits.
    let (stage, request) = match name.strip_prefix(REPLY_TO_PREFIX) {
        Some(token) => (Stage::CheckReplyAddress, Request::CheckReplyAddress { token: token.to_owned() }),
        None => (Stage::Describe, Request::DescribeQueue { name: name.clone() }),
    };
    (Pending::Queue(Lookup { name, status: Status::Ok, stage }), request)
}

pub(super) fn declare(name: String, body: Encoded<'_>, context: &Context<'_>) -> Progress {
    names::check_declarable(Resource::Queue, &name)?;
    let name = if name.is_empty() { context.generated_name.to_owned() } else { name };
    let body = Body::new(body, &["durable", "exclusive", "auto_delete", "arguments"])?;
    let declared = Declared {
        name: &name,
        vhost: context.vhost,
        durable: body.flag("durable", true)?,
        auto_delete: body.flag("auto_delete", false)?,
        arguments: &body.arguments()?,
    };
    // RabbitMQ answers 409 here, which makes its Java client retry forever if it has generated the name.
    let settings =
        queue_settings(&declared, body.flag("exclusive", false)?).map_err(Response::bad_request)?;
    let lookup =
        Lookup { name: name.clone(), status: Status::Ok, stage: Stage::CheckExistence(Box::new(settings)) };
    Ok((Pending::Queue(lookup), Request::LocateQueue { name }))
}

/// The response to a purge or a deletion.
pub(super) fn removed(messages: u64) -> Response {
    Response::new(Status::Ok, |body| body.map(|map| entry(map, "message_count").ulong(messages)))
}

impl Lookup {
    pub(super) fn resume(self, result: Result<Reply, Refusal>, context: &Context<'_>) -> Progress {
        let Lookup { name, mut status, stage } = self;
        let respond = |queue: QueueDescribed, location: Option<&QueueLocation>| {
            Response::new(self.status, |body| {
                body.map(|map| {
                    entry(map, "name").string(&name);
                    entry(map, "vhost").string(context.vhost);
                    write_queue(map, queue);
                    write_location(map, location, context.node);
                })
            })
        };
        let (stage, request) = match (stage, result) {
            (Stage::CheckExistence(settings), found) => {
                status = if found.is_ok() { Status::Ok } else { Status::Created };
                (Stage::Declare, Request::DeclareQueue { name: name.clone(), settings: Some(settings) })
            }
            (Stage::Declare, Ok(_)) => (Stage::Describe, Request::DescribeQueue { name: name.clone() }),
            (Stage::Describe, Ok(Reply::QueueDescribed(Some(queue)))) => {
                (Stage::Locate(queue), Request::LocateQueue { name: name.clone() })
            }
            (Stage::Locate(queue), Ok(Reply::QueueLocated(location))) => {
                return Err(respond(*queue, location.as_deref()));
            }
            (Stage::CheckReplyAddress, Ok(_)) => {
                let settings = QueueSettings { auto_delete: true, ..QueueSettings::default() };
                return Err(respond(
                    QueueDescribed { settings, exclusive: true, messages: 0, consumers: 1 },
                    None,
                ));
            }
            (_, Ok(_) | Err(Refusal::NotFound(Resource::Queue, _))) => {
                return Err(Response::text(
                    Status::NotFound,
                    format!("queue '{name}' in vhost '{}' not found", context.vhost),
                ));
            }
            (_, Err(refusal)) => return Err(Response::refused(&refusal, context.vhost)),
        };
        Ok((Pending::Queue(Lookup { name, status, stage }), request))
    }
}

fn write_queue(map: &mut Writer<'_>, queue: QueueDescribed) {
    let QueueDescribed { settings, exclusive, messages, consumers } = queue;
    entry(map, "type").string(settings.kind.name());
    entry(map, "durable").boolean(settings.durable);
    entry(map, "auto_delete").boolean(settings.auto_delete);
    entry(map, "exclusive").boolean(exclusive);
    let arguments: Vec<_> = settings.arguments.into_iter().map(|it| (it.name, it.value)).collect();
    write_arguments(entry(map, "arguments"), &arguments);
    entry(map, "message_count").ulong(messages);
    entry(map, "consumer_count").uint(consumers);
}

/// Clients compare these names with the `node` property of `open`, so all get the prefix that `own_node` has.
fn write_location(map: &mut Writer<'_>, location: Option<&QueueLocation>, own_node: &str) {
    let prefix = own_node.find('@').map_or("", |at| &own_node[..=at]);
    let full_name = |node: &str| format!("{prefix}{node}");
    let (leader, replicas) = match location {
        Some(QueueLocation { leader, replicas }) => {
            (leader.as_deref().map(full_name), replicas.iter().map(|node| full_name(node)).collect())
        }
        None => (Some(own_node.to_owned()), vec![own_node.to_owned()]),
    };
    if let Some(leader) = leader {
        entry(map, "leader").string(&leader);
    }
    entry(map, "replicas")
        .array(code::STRING_32, |array| replicas.iter().for_each(|node| array.string(node)));
}
