//! The procedure that answers an `attach` frame: it finds the link's node, and creates the link's state.

use super::action::Action;
use super::incoming::{IncomingLink, Sink};
use super::outgoing::{OutgoingLink, Supply};
use crate::codec::{Composite, Encoded, Symbols, Writer};
use crate::context::{Context, session_of};
use crate::error::Fault;
use crate::nodes::{DynamicNode, Hint, MANAGEMENT, OpenedNode, Resolver, SourceRequest};
use crate::procedure::Procedure;
use crate::spec::{
    Attach, Coordinator, Source, Target, descriptor, role, terminus_durability, txn_capability,
};
use fairlead_kernel::ConsumerId;
use fairlead_kernel::Value;
use fairlead_kernel::session::{CONSUMER_TIMEOUT, consumer_timeout};
use fairlead_kernel::session::{ClaimMode, Request};
use std::sync::Arc;

const MAX_LINK_NAME: usize = 4096;
const TRANSACTION_CAPABILITIES: &[&str] = &[
    txn_capability::LOCAL_TRANSACTIONS,
    txn_capability::MULTI_TXNS_PER_SSN,
    txn_capability::MULTI_SSNS_PER_TXN,
];

pub(super) enum Endpoint {
    Incoming(IncomingLink),
    Outgoing(OutgoingLink),
}

/// The result of the procedure.
pub(crate) struct Attached {
    /// The client's frame.
    request: Vec<u8>,
    pub(super) id: ConsumerId,
    /// The name by which another connection can steal the link.
    pub(super) claim: Option<String>,
    pub(super) result: Result<(Endpoint, OpenedNode), Fault>,
}

impl Attached {
    pub(super) fn request(&self) -> Attach<'_> {
        Encoded(&self.request).decode().unwrap_or_default()
    }

    /// Sends the broker's `attach`. That of a refused link has no terminus on the broker's side.
    pub(super) fn answer(&self, channel: u16, cx: &mut Context) {
        let request = self.request();
        let own = self.result.as_ref().ok().map(|(_, node)| Encoded(&node.terminus));
        let client_sends = request.role == role::SENDER;
        let paired =
            request.properties.and_then(|properties| properties.entries().get("paired")).map(|paired| {
                Writer::collect(|writer| {
                    writer.map(|map| {
                        map.symbol("paired");
                        map.encoded(paired);
                    });
                })
            });
        let answer = Attach {
            role: !request.role,
            source: if client_sends { request.source } else { own },
            target: if client_sends { own } else { request.target },
            // No delivery outlives its link.
            unsettled: request.unsettled.map(|_| Encoded(&[crate::codec::code::MAP_8, 1, 0])),
            incomplete_unsettled: false,
            initial_delivery_count: (!client_sends).then_some(0),
            max_message_size: client_sends.then_some(cx.config.max_message_size),
            offered_capabilities: Symbols::Listed(if client_sends {
                &["DELAYED_DELIVERY"]
            } else {
                &["SHARED-SUBS"]
            }),
            desired_capabilities: Symbols::default(),
            properties: paired.as_deref().map(Encoded),
            ..request
        };
        cx.frames.send(channel, &answer);
    }
}

/// Starts to attach a link.
pub(super) fn procedure(
    channel: u16,
    attach: &Attach<'_>,
    cx: &mut Context,
) -> Result<Procedure<Action>, Fault> {
    cx.last_link = cx
        .last_link
        .checked_add(1)
        .ok_or_else(|| Fault::limit("this connection has used all its link numbers"))?;
    let (id, request, container) =
        (ConsumerId(cx.last_link), attach.to_bytes(), Arc::clone(&cx.client.container));
    let (creates_queues, token) = (cx.config.create_queues, (cx.peer.next_token)());
    let max_unsettled = cx.config.max_unsettled;
    let claim = claim_name(attach, &container).filter(|name| !cx.claims.contains_key(name));
    Ok(Procedure::new(session_of(channel), |engine| async move {
        let resolver = Resolver { engine, creates_queues };
        let opener = Opener { resolver, container, token, max_unsettled, id };
        let result = opener.open(&request, claim.clone()).await;
        Action::Attached(Box::new(Attached { request, id, claim, result }))
    }))
}

/// Only links with a durable terminus can be stolen. Libraries derive the names of other links from their addresses, so
/// unrelated links of one container often have the same name. So do the links of a shared subscription.
fn claim_name(attach: &Attach<'_>, container: &str) -> Option<String> {
    let durability = if attach.role == role::SENDER {
        attach.target?.decode::<Target>().ok()?.durable
    } else {
        attach
            .source?
            .decode::<Source>()
            .ok()
            .filter(|source| !source.capabilities.contains("shared"))?
            .durable
    };
    let is_claimed = durability != terminus_durability::NONE && attach.name.len() <= MAX_LINK_NAME;
    is_claimed.then(|| format!("link {} {container:?} {}", attach.role, attach.name))
}

struct Opener {
    resolver: Resolver,
    container: Arc<str>,
    token: String,
    max_unsettled: u32,
    id: ConsumerId,
}

impl Opener {
    async fn open(&self, request: &[u8], claim: Option<String>) -> Result<(Endpoint, OpenedNode), Fault> {
        let attach: Attach = Encoded(request).decode()?;
        if attach.name.len() > MAX_LINK_NAME {
            return Err(Fault::invalid(format_args!(
                "expected a link name of at most {MAX_LINK_NAME} bytes"
            )));
        }
        let source: Option<Source> = attach.source.map(Encoded::decode).transpose()?;
        if let Some(name) = claim {
            self.resolver.engine.ask(Request::ClaimName { name, mode: ClaimMode::Steal }).await?;
        }
        if attach.role == role::SENDER {
            let (sink, node) = self.open_target(&attach).await?;
            return Ok((Endpoint::Incoming(IncomingLink::new(self.id, &attach, source, sink)), node));
        }
        let timeout = attach.properties.and_then(|properties| properties.entries().get(CONSUMER_TIMEOUT));
        let timeout = timeout.map(|it| it.value().as_integer().map_or(Value::Void, Value::Int64));
        let timeout = timeout.as_ref().map(consumer_timeout).transpose();
        let timeout =
            timeout.map_err(|expected| Fault::invalid(format_args!("{CONSUMER_TIMEOUT}: {expected}")))?;
        let (supply, node) = self.open_source(&attach, source).await?;
        let mut link = OutgoingLink::new(self.id, &attach, source, supply);
        link.timeout = timeout;
        Ok((Endpoint::Outgoing(link), node))
    }

    async fn open_source(
        &self,
        attach: &Attach<'_>,
        source: Option<Source<'_>>,
    ) -> Result<(Supply, OpenedNode), Fault> {
        if let Some(source) = source.filter(|source| source.address == Some(MANAGEMENT)) {
            return Ok((Supply::Management(attach.name.into()), without_queue(&source)));
        }
        let Opener { resolver, container, token, .. } = self;
        let request = SourceRequest {
            resolver,
            attach,
            container,
            token,
            consumer: self.id,
            max_unsettled: self.max_unsettled,
        };
        let node = request.open(source).await?;
        Ok((if node.queue.is_some() { Supply::Queue } else { Supply::Replies }, node))
    }

    async fn open_target(&self, attach: &Attach<'_>) -> Result<(Sink, OpenedNode), Fault> {
        if attach.target.and_then(Encoded::descriptor) == Some(descriptor::COORDINATOR) {
            return Ok((
                Sink::Coordinator,
                without_queue(&Coordinator { capabilities: Symbols::Listed(TRANSACTION_CAPABILITIES) }),
            ));
        }
        let target: Target = attach.target.map(Encoded::decode).transpose()?.unwrap_or_default();
        let created = target
            .dynamic
            .then(|| DynamicNode::new(&self.token, target.capabilities, target.dynamic_node_properties));
        let address = match (&created, target.address) {
            (Some(node), _) => node.create(&self.resolver.engine).await?,
            (None, None | Some("")) => return Ok((Sink::Relay, without_queue(&target))),
            (None, Some(MANAGEMENT)) => {
                return Ok((Sink::Management(attach.name.into()), without_queue(&target)));
            }
            (None, Some(address)) => address.to_owned(),
        };
        let route =
            self.resolver.resolve_target(&address, Hint::of_capabilities(target.capabilities)).await?;
        // The link of a dynamic node may serve only to keep that node.
        if created.is_none() {
            self.resolver
                .engine
                .ask(Request::CheckPublish { exchange: route.exchange.clone(), key: route.key.clone() })
                .await?;
        }
        let node = OpenedNode {
            queue: route.queue().map(str::to_owned),
            created,
            ..without_queue(&Target { address: Some(&address), ..target })
        };
        Ok((Sink::Route(route), node))
    }
}

fn without_queue<'a>(terminus: &impl Composite<'a>) -> OpenedNode {
    OpenedNode { terminus: terminus.to_bytes(), ..OpenedNode::default() }
}
