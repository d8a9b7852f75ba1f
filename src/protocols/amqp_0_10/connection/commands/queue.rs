//! Queues: declare, delete, purge, query.

use super::{CommandContext, CommandResult, Connection, queue_name};
use crate::connection::replies::OnReply;
use crate::spec::queue::{Declare, Delete, Purge, Query};
use crate::translate::queues::queue_settings;
use fairlead_kernel::session::Request;

impl Connection {
    pub(super) fn queue_declare(&mut self, context: CommandContext, command: &Declare<'_>) -> CommandResult {
        let name = queue_name(command.queue)?.to_owned();
        if command.passive {
            let on_reply = OnReply::QueueThere { name: name.clone(), exclusive: command.exclusive };
            return self.ask_for(context, Request::DescribeQueue { name }, on_reply);
        }
        let request = Request::EnsureQueue { settings: Box::new(queue_settings(command)?), name };
        self.ask_for(context, request, OnReply::Completed)
    }

    pub(super) fn queue_delete(&mut self, context: CommandContext, command: &Delete<'_>) -> CommandResult {
        let name = queue_name(command.queue)?;
        let request = Request::DeleteQueue {
            if_drained: false,
            name: name.to_owned(),
            if_unused: command.if_unused,
            if_empty: command.if_empty,
        };
        self.request_for_existing_queue(context, name, request, OnReply::Completed)
    }

    pub(super) fn queue_purge(&mut self, context: CommandContext, command: &Purge<'_>) -> CommandResult {
        let name = queue_name(command.queue)?.to_owned();
        self.ask_for(context, Request::PurgeQueue { name }, OnReply::Completed)
    }

    pub(super) fn queue_query(&mut self, context: CommandContext, command: &Query<'_>) -> CommandResult {
        let name = command.queue.unwrap_or_default().to_owned();
        let on_reply = OnReply::QueueDescribed { name: name.clone() };
        self.ask_for(context, Request::DescribeQueue { name }, on_reply)
    }
}
