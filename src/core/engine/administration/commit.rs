//! The second step of an administrative command: its changes are committed to a log.

use crate::administration::Outcome;
use crate::administration::apply::Applier;
use crate::administration::command::Command;
use crate::administration::decide::Decided;
use crate::administration::fault::Fault;
use crate::model::AdministeredChange;
use crate::runtime::BoxFuture;
use crate::runtime::events::Actor;
use crate::services::Services;
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::settings::QueueSettings;
use std::sync::Arc;
/// Decides on a command with the newest state.
pub(crate) type Decide<'a> = &'a (dyn Fn(&Command) -> Decided + Sync);

/// The log that orders changes of the metadata: the journal, or the Raft log of a cluster. The default
/// methods describe the journal.
pub(crate) trait MetadataLog: Send + Sync {
    /// Calls `decide`, commits the changes, and returns when they are applied. `decide` is called again if
    /// the state has changed meanwhile.
    fn commit<'a>(
        &'a self,
        command: Command,
        decide: Decide<'a>,
        by: Option<&'a Actor>,
    ) -> BoxFuture<'a, Result<Outcome, Fault>>;

    /// Checks that this broker can serve requests.
    fn check_available(&self) -> Result<(), Unavailable> {
        Ok(())
    }

    /// Whether the cluster has a node of this name.
    fn has_node(&self, _name: &str) -> bool {
        false
    }

    /// Whether a new queue names a node that does not exist.
    fn names_unknown_node(&self, _settings: &QueueSettings) -> bool {
        false
    }

    /// Whether the exchanges, queues and bindings of the configuration are applied directly. Otherwise the
    /// log declares them after [`MetadataLog::settings_changed`].
    fn declares_directly(&self) -> bool {
        true
    }

    fn settings_changed(&self) {}
}

/// Commits changes to this broker's journal.
pub(crate) struct JournalLog(pub(crate) Arc<Services>);

impl JournalLog {
    fn commit_now(
        &self,
        command: &Command,
        decide: Decide<'_>,
        by: Option<&Actor>,
    ) -> Result<Outcome, Fault> {
        let (services, applier) = (&self.0, Applier::lock(&self.0));
        let (outcome, mut changes) = decide(command)?;
        if let [AdministeredChange::NoVirtualHost(name, next_queue)] = &mut changes[..]
            && let Some(host) = services.hosts().host(name)
        {
            // No queue may be recorded in the virtual host after its deletion, so declarations are stopped
            // first.
            let _change = host.change();
            host.mark_gone();
            *next_queue = services.queues().registry().next_id();
            services.metadata().record(&changes);
        } else {
            services.metadata().record(&changes);
        }
        let messages = changes.iter().map(|change| applier.apply(change, by)).sum();
        Ok(if let Outcome::Deleted { .. } = outcome { Outcome::Deleted { messages } } else { outcome })
    }
}

impl MetadataLog for JournalLog {
    fn commit<'a>(
        &'a self,
        command: Command,
        decide: Decide<'a>,
        by: Option<&'a Actor>,
    ) -> BoxFuture<'a, Result<Outcome, Fault>> {
        Box::pin(async move { self.commit_now(&command, decide, by) })
    }
}
