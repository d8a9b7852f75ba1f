//! Decisions about virtual hosts.

use super::{DELETED, Decided, View, outcome};
use crate::administration::check::{HOSTS_MOST, Subject};
use crate::administration::fault::{Fault, Thing};
use crate::model::{AdministeredChange, DEFAULT_HOST, HostMetadata};
use fairlead_kernel::QueueId;
use fairlead_kernel::settings::QueueKind;

pub(super) fn put(
    view: View<'_>,
    name: &str,
    (description, tags): (Option<&str>, Option<&[String]>),
    default_queue_type: Option<QueueKind>,
    protected: Option<bool>,
) -> Decided {
    let subject = Subject(Thing::VirtualHost, name);
    subject.check_name()?;
    subject.check_description(description.unwrap_or_default())?;
    subject.check_tags(tags.unwrap_or_default())?;
    let is_new = view.hosts.find(name).is_none();
    if is_new && view.hosts.count() >= HOSTS_MOST {
        return Err(subject.too_many(HOSTS_MOST));
    }
    let recorded = view.state.hosts.get(name);
    let quorum_by_default = HostMetadata::makes_quorum_queues(recorded, view.settings);
    let before = HostMetadata { quorum_by_default, ..recorded.cloned().unwrap_or_default() };
    let after = HostMetadata {
        description: description.unwrap_or(&before.description).to_owned(),
        tags: tags.unwrap_or(&before.tags).to_vec(),
        quorum_by_default: default_queue_type
            .map_or(before.quorum_by_default, |kind| kind == QueueKind::Quorum),
        protected: protected.unwrap_or(before.protected),
    };
    let outcome = outcome((!is_new).then_some(&before), Some(&after));
    // A virtual host that was only in the configuration file is recorded too.
    let is_recorded = !is_new && recorded == Some(&after);
    Ok((
        outcome,
        if is_recorded { Vec::new() } else { vec![AdministeredChange::VirtualHost(name.into(), after)] },
    ))
}

pub(super) fn delete(view: View<'_>, name: &str) -> Decided {
    let host = view.host(name)?;
    if name == DEFAULT_HOST {
        return Err(Fault::Permanent { what: Thing::VirtualHost, name: name.to_owned() });
    }
    if view.settings.host(name).is_some() {
        return Err(Subject(Thing::VirtualHost, name).belongs_to_configuration());
    }
    if view.state.hosts.get(name).is_some_and(|host| host.protected) {
        return Err(Fault::Protected(name.to_owned()));
    }
    // Only a journal needs the queue id. It is filled in when the change is recorded there.
    Ok((DELETED, vec![AdministeredChange::NoVirtualHost(host, QueueId(0))]))
}
