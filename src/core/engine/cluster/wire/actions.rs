//! Converts operators' actions and their results to and from the records of calls.

use super::calls::{Call, Returned};
use crate::management::action::{Action, Completion};
use crate::management::fair_keys::{DiscardKey, ListKeys};
use crate::management::operations::{ListGroups, Operate};
use crate::management::search::{Discard, Search};
use crate::management::streams::{AskStream, ReportStream};
use crate::services::Services;
use fairlead_kernel::refusal::Refusal;
use std::sync::Arc;

pub(crate) trait WireAction: Action {
    fn into_call(self) -> Call;

    /// `None` if the result was lost with the leader that ran the action.
    fn output(returned: Returned) -> Option<Self::Output>;
}

/// Each row has an action, its call, and the field of [`Returned`] for its result.
macro_rules! actions {
    ($($type:ty: [$($action:tt)*] = $call:ident $arguments:tt -> $form:ident $field:ident;)*) => {
        $(impl WireAction for $type {
            fn into_call(self) -> Call {
                let $($action)* = self;
                Call::$call $arguments
            }

            fn output(returned: Returned) -> Option<Self::Output> {
                actions!(@read $form returned.$field)
            }
        })*

        /// Runs the action that a call stands for.
        pub(crate) fn run(call: Call, services: &Arc<Services>) -> Result<Completion<Returned>, Refusal> {
            match call {
                $(Call::$call $arguments => {
                    let output = $($action)*.run(services)?;
                    Ok(Box::pin(async {
                        Ok(Returned { $field: actions!(@write $form output.await?), ..Returned::default() })
                    }))
                })*
                _ => Err(Refusal::Invalid("expected an action on a queue".to_owned())),
            }
        }
    };
    (@read plain $field:expr) => { Some($field) };
    (@read boxed $field:expr) => { $field.map(|output| *output) };
    (@write plain $output:expr) => { $output };
    (@write boxed $output:expr) => { Some(Box::new($output)) };
}

actions! {
    Operate: [Operate(vhost, queue, operation)] = Operate(vhost, queue, operation) -> plain messages;
    ListGroups: [ListGroups(vhost, queue)] = Groups(vhost, queue) -> plain groups;
    ListKeys: [ListKeys(vhost, queue, count)] = FairKeys(vhost, queue, count) -> boxed keys;
    DiscardKey: [DiscardKey(vhost, queue, key)] = DiscardKey(vhost, queue, key) -> plain messages;
    ReportStream: [ReportStream(queue)] = StreamReport(queue) -> boxed stream;
    AskStream: [AskStream(queue, request)] = Stream(queue, request) -> plain messages;
    Box<Search>: [search] = Search(search) -> boxed found;
    Box<Discard>: [discard] = Discard(discard) -> plain messages;
}
