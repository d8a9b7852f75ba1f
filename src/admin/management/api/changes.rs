//! Executes commands. Each change is logged with the user who requested it, and the response waits until it is on disk.

use crate::AppState;
use crate::answers::{Answer, Fault};
use crate::openapi::{Operation, Output};
use crate::slow::spawn_slow;
use axum::http::StatusCode;
use axum::response::{IntoResponse, NoContent, Response};
use fairlead_engine::access::Holder;
use fairlead_engine::administration::{
    self, Administration, Command, DeleteIf, Done, Outcome, Thing, TopicPermission,
};
use fairlead_engine::auth::{PasswordHash, Secret};
use fairlead_engine::events::Actor;
use fairlead_kernel::settings::Destination;
use futures_lite::future::block_on;
use schemars::JsonSchema;
use serde::Deserialize;
use std::sync::Arc;

/// Carries out a command. One that has begun is finished and logged even if its client goes away meanwhile.
pub(crate) async fn carry_out(state: &AppState, command: Command, by: Actor) -> Result<Outcome, Fault> {
    let administration = Arc::clone(&state.administration);
    let done = spawn_slow(async move { administer_logged(&administration, command, Some(&by)).await });
    Ok(done.await??.on_disk().await?)
}

/// Tries commands, and carries out all of them or none.
pub(crate) async fn carry_out_all(state: &AppState, commands: Vec<Command>, by: Actor) -> Result<(), Fault> {
    let administration = Arc::clone(&state.administration);
    let last = spawn_slow(async move {
        let (mut trial, mut last) = (administration.trial(Some(&by)), None);
        commands.iter().try_for_each(|command| trial.try_out(command).map(drop))?;
        for command in commands {
            last = Some(administer_logged(&administration, command, Some(&by)).await?);
        }
        Ok::<_, administration::Fault>(last)
    });
    if let Some(last) = last.await?? {
        last.on_disk().await?;
    }
    Ok(())
}

/// The result of a `PUT`: status 201 if it created the object, and 204 if the object existed.
pub(crate) enum Stored {
    Created,
    Existed,
}

impl IntoResponse for Stored {
    fn into_response(self) -> Response {
        match self {
            Stored::Created => StatusCode::CREATED.into_response(),
            Stored::Existed => StatusCode::NO_CONTENT.into_response(),
        }
    }
}

impl Output for Stored {
    fn describe(operation: &mut Operation<'_>) {
        operation.empty_response(StatusCode::CREATED);
        operation.empty_response(StatusCode::NO_CONTENT);
    }
}

/// Executes a command that creates or updates an object.
pub(crate) async fn put(state: &AppState, command: Command, by: Actor) -> Answer<Stored> {
    Ok(match carry_out(state, command, by).await? {
        Outcome::Made => Stored::Created,
        Outcome::Changed | Outcome::Unchanged | Outcome::Deleted { .. } => Stored::Existed,
    })
}

/// Executes a command, and returns status 204 regardless of what it changed.
pub(crate) async fn apply(state: &AppState, command: Command, by: Actor) -> Answer<NoContent> {
    carry_out(state, command, by).await?;
    Ok(NoContent)
}

// Conditions may also be spelled with an underscore, because ignoring a misspelled one would delete messages.
/// A condition for deleting a queue or an exchange.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct IfUnused {
    /// Only delete a queue without consumers, or an exchange without bindings.
    #[serde(rename = "if-unused", alias = "if_unused")]
    #[schemars(with = "Option<bool>")]
    unused: Option<String>,
}

/// Conditions for deleting a queue.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct IfEmpty {
    /// Only delete the queue if it has no ready messages.
    #[serde(rename = "if-empty", alias = "if_empty")]
    #[schemars(with = "Option<bool>")]
    empty: Option<String>,
    /// Only delete the queue if it has no messages at all and is not part of an open transaction.
    #[serde(rename = "if-drained", alias = "if_drained")]
    #[schemars(with = "Option<bool>")]
    drained: Option<String>,
}

impl IfUnused {
    pub(crate) fn parse(&self) -> Result<bool, Fault> {
        condition("if-unused", self.unused.as_deref())
    }
}

impl IfEmpty {
    /// All conditions for deleting a queue.
    pub(crate) fn parse(&self, if_unused: &IfUnused) -> Result<DeleteIf, Fault> {
        Ok(DeleteIf {
            unused: if_unused.parse()?,
            empty: condition("if-empty", self.empty.as_deref())?,
            drained: condition("if-drained", self.drained.as_deref())?,
        })
    }
}

/// Reads one condition. Anything but `true` and `false` is an error: a misspelt word must not delete what the
/// right one would have kept.
fn condition(name: &str, given: Option<&str>) -> Result<bool, Fault> {
    match given {
        Some("true") => Ok(true),
        None | Some("false") => Ok(false),
        Some(other) => Err(Fault::Body(format!("{name} is {other:?}, expected true or false"))),
    }
}

/// Has the engine carry out a command, and logs it if a client wanted it.
pub(crate) async fn administer_logged(
    administration: &Administration,
    command: Command,
    by: Option<&Actor>,
) -> Result<Done, administration::Fault> {
    let mut subject = Subject::of(&command);
    if let (Command::PutUser { name, secret: Some(secret), .. }, Some(_)) = (&command, by)
        && !administration.has_secret(name, secret)
    {
        subject.password =
            Some(if *secret == Secret::Hash(PasswordHash::OF_NOTHING) { "removed" } else { "changed" });
    }
    let done = administration.administer(command, by.cloned()).await?;
    if let Some(by) = by {
        subject.log(done.outcome(), by);
    }
    Ok(done)
}

/// Like [`administer_logged`], for a thread that may block.
pub(crate) fn administer(
    administration: &Administration,
    command: Command,
    by: Option<&Actor>,
) -> Result<Done, administration::Fault> {
    block_on(administer_logged(administration, command, by))
}

/// What a command is about, in words.
pub(crate) fn subject(command: &Command) -> String {
    let Subject { thing, vhost, name, destination, .. } = Subject::of(command);
    let to = destination.map(|name| format!(" to '{name}'")).unwrap_or_default();
    let of = vhost.map(|vhost| format!(" in virtual host '{vhost}'")).unwrap_or_default();
    format!("{thing} '{name}'{to}{of}")
}

/// What a command is about, for the log.
struct Subject {
    thing: Thing,
    vhost: Option<String>,
    name: String,
    /// Where a binding leads.
    destination: Option<String>,
    /// The rights that it has afterwards.
    to: Option<String>,
    /// What becomes of a user's password, if it changes.
    password: Option<&'static str>,
}

impl Subject {
    fn of(command: &Command) -> Subject {
        let subject = |thing, vhost: Option<&String>, name: &String| Subject {
            thing,
            vhost: vhost.cloned(),
            name: name.clone(),
            destination: None,
            to: new_rights(command),
            password: None,
        };
        match command {
            Command::PutVirtualHost { name, .. } | Command::DeleteVirtualHost { name } => {
                subject(Thing::VirtualHost, None, name)
            }
            Command::PutUser { name, .. }
            | Command::DeleteUser { name }
            | Command::RetireUser { name, .. } => subject(Thing::User, None, name),
            Command::PutPermission(permission) => {
                subject(Thing::Permission, Some(&permission.vhost), &permission.user)
            }
            Command::DeletePermission { vhost, user } => subject(Thing::Permission, Some(vhost), user),
            Command::PutTopicPermission(TopicPermission { vhost, user, .. })
            | Command::DeleteTopicPermission { vhost, user, .. } => {
                subject(Thing::TopicPermission, Some(vhost), user)
            }
            Command::SetLimit { holder, .. } => {
                let name = holder.name().to_string();
                subject(Thing::Limit, matches!(holder, Holder::VirtualHost(_)).then_some(&name), &name)
            }
            Command::PutPolicy { vhost, policy, .. } => subject(Thing::Policy, Some(vhost), &policy.name),
            Command::PutOperatorPolicy { vhost, policy, .. } => {
                subject(Thing::OperatorPolicy, Some(vhost), &policy.name)
            }
            Command::DeleteOperatorPolicy { vhost, name } => {
                subject(Thing::OperatorPolicy, Some(vhost), name)
            }
            Command::SetGlobalParameter { name, .. } => subject(Thing::Parameter, None, name),
            Command::Annotate(changes) => {
                let first =
                    changes.first().map(|(key, _)| format!("{}/{}/{}", key.topic, key.vhost, key.name));
                subject(Thing::Annotation, None, &first.unwrap_or_default())
            }
            Command::DeletePolicy { vhost, name } => subject(Thing::Policy, Some(vhost), name),
            Command::DeclareExchange { vhost, name, .. } | Command::DeleteExchange { vhost, name, .. } => {
                subject(Thing::Exchange, Some(vhost), name)
            }
            Command::DeclareQueue { vhost, name, .. }
            | Command::DeleteQueue { vhost, name, .. }
            | Command::UpdateQueue { vhost, name, .. }
            | Command::PauseQueue { vhost, name, .. } => subject(Thing::Queue, Some(vhost), name),
            Command::Bind { vhost, binding } | Command::Unbind { vhost, binding } => {
                let (Destination::Queue(to) | Destination::Exchange(to)) = &binding.destination;
                let source = subject(Thing::Binding, Some(vhost), &binding.source);
                Subject { destination: Some(to.clone()), ..source }
            }
        }
    }

    /// Logs the outcome. Names are log fields, so the entry stays on one line whatever they contain.
    fn log(&self, outcome: Outcome, by: &Actor) {
        let Subject { thing, vhost, name, destination, to, password } = self;
        let password = password.filter(|_| outcome == Outcome::Changed);
        let (peer, user) = (by.peer, &*by.user);
        let (vhost, destination) = (vhost.as_deref(), destination.as_deref());
        let (done, messages) = match outcome {
            Outcome::Made => ("created", None),
            Outcome::Changed => ("changed", None),
            Outcome::Deleted { messages } => ("deleted", (messages > 0).then_some(messages)),
            Outcome::Unchanged => return,
        };
        if matches!(thing, Thing::Queue | Thing::Exchange | Thing::Binding) {
            // The engine has written these to the audit trail.
            return tracing::info!(%peer, user, vhost, name, destination, messages, "{thing} {done} over HTTP");
        }
        let thing = if *thing == Thing::Limit { "limit".to_owned() } else { thing.to_string() };
        tracing::info!(
            target: "audit", audit = "change", %peer, user, vhost, name, destination, messages, to, password,
            "{thing} {done} over HTTP"
        );
    }
}

/// The rights or settings that a command gives, for the log. This never has a secret.
fn new_rights(command: &Command) -> Option<String> {
    Some(match command {
        Command::PutUser { tags, overlap_seconds, .. } => {
            let tags = tags.as_ref().map(|tags| format!("tags [{}]", tags.join(", ")));
            let overlap = overlap_seconds
                .filter(|it| *it > 0)
                .map(|it| format!("a replaced password stays valid for {it} s"));
            tags.into_iter().chain(overlap).reduce(|tags, overlap| format!("{tags}, {overlap}"))?
        }
        Command::PutPermission(it) => {
            format!("configure '{}', write '{}', read '{}'", it.configure, it.write, it.read)
        }
        Command::PutTopicPermission(it) => {
            format!("exchange '{}', write '{}', read '{}'", it.exchange, it.write, it.read)
        }
        Command::SetLimit { limit, value: Some(value), .. } => format!("{} {value}", limit.name()),
        Command::SetLimit { limit, value: None, .. } => format!("no {}", limit.name()),
        Command::PutPolicy { policy, .. } | Command::PutOperatorPolicy { policy, .. } => {
            let definition = serde_json::json!(crate::model::policies::PolicyDefinition::new(policy));
            format!("pattern '{:.1024}', definition {definition}", policy.pattern)
        }
        _ => return None,
    })
}
