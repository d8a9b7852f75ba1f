//! The permissions that each action requires, in every protocol. They match RabbitMQ's.

use fairlead_kernel::refusal::Resource;
use fairlead_kernel::session::Request;
use fairlead_kernel::settings::{Binding, Destination, ExchangeSettings, QueueSettings};
use fairlead_kernel::topology::followed_exchange;
use std::fmt;

/// The name of the default exchange in permissions.
const DEFAULT_EXCHANGE: &str = "amq.default";

/// A kind of permission.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Right {
    /// To declare and delete.
    Configure,
    /// To put messages in.
    Write,
    /// To take messages out.
    Read,
}

impl Right {
    /// All rights, in the order in which their patterns are listed.
    pub const ALL: [Right; 3] = [Right::Configure, Right::Write, Right::Read];

    /// The name in permissions and scopes.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Right::Configure => "configure",
            Right::Write => "write",
            Right::Read => "read",
        }
    }

    /// This right on a queue.
    #[must_use]
    pub fn queue(self, name: &str) -> Need<'_> {
        Need { right: self, resource: Resource::Queue, name, key: None }
    }

    /// This right on an exchange.
    #[must_use]
    pub fn exchange(self, name: &str) -> Need<'_> {
        let name = if name.is_empty() { DEFAULT_EXCHANGE } else { name };
        Need { right: self, resource: Resource::Exchange, name, key: None }
    }

    /// This right on an exchange, with a routing key or a binding key.
    #[must_use]
    pub fn topic<'a>(self, exchange: &'a str, key: &'a str) -> Need<'a> {
        Need { key: (!exchange.is_empty()).then_some(key), ..self.exchange(exchange) }
    }
}

/// One permission that an action needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Need<'a> {
    /// The kind of permission.
    pub right: Right,
    /// Whether it is about a queue or an exchange.
    pub resource: Resource,
    /// The name of the queue or exchange.
    pub name: &'a str,
    /// The key, which counts at topic exchanges.
    pub key: Option<&'a str>,
}

impl fmt::Display for Need<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} access to ", self.right.name())?;
        if let Some(key) = self.key {
            write!(f, "topic '{key}' in ")?;
        }
        write!(f, "{} '{}'", self.resource, self.name)
    }
}

/// What it needs to declare an exchange. An alternate takes messages out of it, and into another one.
#[must_use]
pub fn to_declare_exchange<'a>(name: &'a str, settings: &'a ExchangeSettings) -> Vec<Need<'a>> {
    let mut needs = vec![Right::Configure.exchange(name)];
    if let Some(alternate) = &settings.alternate {
        needs.extend([Right::Read.exchange(name), Right::Write.exchange(alternate)]);
    }
    needs
}

/// What it needs to declare a queue. Dead letters and an alternate take messages out of it, and into an exchange.
#[must_use]
pub fn to_declare_queue<'a>(name: &'a str, settings: &'a QueueSettings) -> Vec<Need<'a>> {
    let mut needs = vec![Right::Configure.queue(name)];
    if let Some(exchange) = &settings.limits.dead_letter_exchange {
        let key = settings.limits.dead_letter_key.as_deref();
        needs.extend([Right::Read.queue(name), Need { key, ..Right::Write.exchange(exchange) }]);
    }
    if let Some(alternate) = &settings.alternate {
        needs.extend([Right::Read.queue(name), Right::Write.exchange(alternate)]);
    }
    needs
}

/// What it needs to create or delete a binding.
#[must_use]
pub fn to_bind(binding: &Binding) -> Vec<Need<'_>> {
    let mut needs = to_use_bindings(&binding.source, &binding.destination, &binding.key);
    let followed = followed_exchange(&binding.source, &binding.key, &binding.arguments);
    needs.extend(followed.map(|(exchange, key)| Right::Read.topic(exchange, key.unwrap_or("#"))));
    needs
}

fn to_use_bindings<'a>(source: &'a str, destination: &'a Destination, key: &'a str) -> Vec<Need<'a>> {
    let destination = match destination {
        Destination::Queue(name) => Right::Write.queue(name),
        Destination::Exchange(name) => Right::Write.exchange(name),
    };
    vec![destination, Right::Read.topic(source, key)]
}

fn to_unbind_key<'a>(source: &'a str, queue: &'a str, key: &'a str) -> Vec<Need<'a>> {
    vec![Right::Write.queue(queue), Right::Read.topic(source, key)]
}

/// What a request of a session needs.
#[must_use]
pub fn of_request(request: &Request) -> Vec<Need<'_>> {
    match request {
        Request::DeclareExchange { name, settings: Some(settings) }
        | Request::EnsureExchange { name, settings } => to_declare_exchange(name, settings),
        Request::DeclareQueue { name, settings: Some(settings) }
        | Request::UpdateQueue { name, settings, .. }
        | Request::EnsureQueue { name, settings } => to_declare_queue(name, settings),
        Request::DeleteExchange { name, .. } => vec![Right::Configure.exchange(name)],
        Request::DeleteQueue { name, .. } | Request::PauseQueue { name, .. } => {
            vec![Right::Configure.queue(name)]
        }
        Request::Bind(binding) | Request::BindKey(binding) | Request::Unbind(binding) => to_bind(binding),
        Request::ReplaceBindings { queue, settings, bindings, removed } => {
            let declared = settings.iter().flat_map(|settings| to_declare_queue(queue, settings));
            let removed = removed.iter().flat_map(|(source, key)| to_unbind_key(source, queue, key));
            declared.chain(bindings.iter().flat_map(to_bind)).chain(removed).collect()
        }
        Request::ListBindings { source, destination, key } => to_use_bindings(source, destination, key),
        Request::CheckPublish { exchange, key: Some(key) } => vec![Right::Write.topic(exchange, key)],
        Request::CheckPublish { exchange, key: None } => vec![Right::Write.exchange(exchange)],
        Request::CheckSubscribe { queue, source, .. } => {
            let source = source.as_ref().map(|(exchange, key)| Right::Read.topic(exchange, key));
            Right::ALL.map(|right| right.queue(queue)).into_iter().chain(source).collect()
        }
        // This removes the bindings of others.
        Request::BindAlone(binding) => {
            [to_bind(binding), vec![Right::Configure.exchange(&binding.source)]].concat()
        }
        Request::UnbindKey { source, queue, key } => to_unbind_key(source, queue, key),
        Request::PurgeQueue { name: queue }
        | Request::Subscribe { queue, .. }
        | Request::Get { queue, .. } => vec![Right::Read.queue(queue)],
        // These only ask what exists, or concern what the connection has already.
        Request::DeclareExchange { settings: None, .. }
        | Request::DeclareQueue { settings: None, .. }
        | Request::DescribeQueue { .. }
        | Request::DescribeExchange { .. }
        | Request::IsAlternate { .. }
        | Request::FindBinding { .. }
        | Request::CheckReplyAddress { .. }
        | Request::Authenticate { .. }
        | Request::BeginScram { .. }
        | Request::ContinueScram { .. }
        | Request::UpdateSecret { .. }
        | Request::OpenVirtualHost { .. }
        | Request::CloseSession { .. }
        | Request::SubscribeReplies { .. }
        | Request::Unsubscribe { .. }
        | Request::Grant { .. }
        | Request::TakeCredit { .. }
        | Request::Flush { .. }
        | Request::Acquire { .. }
        | Request::Settle { .. }
        | Request::SetSessionWindow { .. }
        | Request::Commit { .. }
        | Request::Branch { .. }
        | Request::OpenSession
        | Request::Rollback
        | Request::SetCredit { .. }
        | Request::HoldOutput { .. }
        | Request::Modify { .. }
        | Request::KeepDeliveries { .. }
        | Request::OpenTransaction
        | Request::ReleaseName { .. }
        | Request::UseProtocol(_)
        | Request::ClaimName { .. }
        | Request::Identify { .. }
        | Request::ClaimClientId(_)
        | Request::AwaitPublishes
        | Request::ListQueueBindings { .. }
        | Request::LocateQueue { .. }
        | Request::RecoverBranches => Vec::new(),
    }
}
