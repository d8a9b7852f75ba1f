//! Begins and ends the faults of a plan, and tells the model what they allow.

use crate::model::TOLERANCE;
use crate::oracle::{definitions, fate, service, truth};
use crate::plan::{Fault, Queue, User};
use crate::report::{Checked, note, reach, violation};
use crate::site::Files;
use crate::world::World;
use serde::Deserialize;
use serde_json::json;

/// A node that is silent for less than this many milliseconds is not declared down, and its clients do not time out.
const SHORT_PAUSE: u64 = 12_000;
/// Milliseconds that a graceful stop may take.
const STOP_TIMEOUT: u64 = 60_000;
/// Milliseconds for which two nodes are dead. This is longer than a publish waits for a leader.
const WITHOUT_MAJORITY: u64 = 20_000;
/// Milliseconds that the groups may take to use a replaced node.
const REBUILT_AFTER: u64 = 60_000;
const EXPORT: &str = "/api/journal/exports/1";

#[derive(Deserialize)]
struct ExportedFile {
    path: String,
    /// The bytes that can be read. The rest of its size is zeros.
    length: usize,
    size: usize,
}

impl World {
    pub fn begin_fault(&mut self, node: usize, fault: Fault) -> Checked {
        self.heal()?;
        self.fault = Some((node, fault));
        self.model.begin_fault();
        self.model.has_stopped_groups |=
            matches!(fault, Fault::Outage | Fault::LostMajority | Fault::CutLink(SHORT_PAUSE..));
        let is_lost = matches!(fault, Fault::Kill | Fault::PowerCut | Fault::FailingMachine);
        if matches!(fault, Fault::Restart | Fault::Drain) || (is_lost && self.model.is_cluster) {
            self.model.spare_node(node);
        }
        if !matches!(
            fault,
            Fault::Pause(..SHORT_PAUSE)
                | Fault::CutLink(..SHORT_PAUSE)
                | Fault::BrokenLinks
                | Fault::Rebalance
                | Fault::ClockAhead(_)
        ) {
            self.model.doubt_node(node);
        }
        match fault {
            Fault::Kill | Fault::PowerCut => self.crash(node, fault),
            Fault::Outage => (0..self.plan.nodes).for_each(|node| self.crash(node, fault)),
            Fault::LostMajority => {
                (1..self.plan.nodes).for_each(|it| self.crash((node + it) % self.plan.nodes, fault));
                let end = self.now() + WITHOUT_MAJORITY;
                truth::check_readiness(self)?;
                self.run_until(end.saturating_sub(self.now()), |_| false)?;
            }
            Fault::FailingMachine => {
                self.site.begin(node, Fault::CutLink(500));
                self.run_until(500, |_| false)?;
                self.crash(node, Fault::Kill);
            }
            Fault::Restart => {
                self.site.begin(node, fault);
                if !self.run_until(STOP_TIMEOUT, |world| !world.site.is_running(node))? {
                    return violation("progress: a broker does not stop", node);
                }
                self.lose_process(node, u64::MAX);
            }
            Fault::Pause(time) | Fault::CutLink(time) => {
                self.site.begin(node, fault);
                self.run_until(time, |_| false)?;
            }
            Fault::Drain => self.command_node("drain", node)?,
            Fault::Rebalance => _ = self.demand(node, "POST /api/rebalance/queues", "{}")?,
            _ => self.site.begin(node, fault),
        }
        let lasts = self.model.is_cluster || self.site.is_running(node);
        if lasts && !fault.ends_by_itself() { Ok(()) } else { self.heal() }
    }

    /// Removes a node from its cluster, and may start it again with an empty disk.
    pub fn forget(&mut self, node: usize, is_replaced: bool, redeclares: bool) -> Checked {
        if self.fault != Some((node, Fault::Kill)) {
            self.begin_fault(node, Fault::Kill)?;
        }
        self.run_until(5_000, |_| false)?;
        self.model.forget(node, redeclares);
        self.command_node(if redeclares { "forget/redeclare" } else { "forget" }, node)?;
        self.has_lost_replicas = true;
        if is_replaced {
            self.site.replace_disk(node, Files::new())?;
            self.heal()?;
            // The model does not know which nodes have got its local queues.
            self.has_lost_replicas =
                self.plan.queues.iter().any(Queue::is_local) || !self.await_redundancy()?;
            return Ok(());
        }
        (self.fault, self.forgotten) = (None, Some(node));
        Ok(())
    }

    /// Returns whether each node says in time that it can be stopped.
    fn await_redundancy(&mut self) -> Checked<bool> {
        let end = self.now() + REBUILT_AFTER;
        for node in 0..self.plan.nodes {
            while self
                .http_as(User::Administrator, node, "GET /api/health/checks/node-is-quorum-critical", "")?
                .0
                != 200
            {
                if self.now() > end {
                    return Ok(false);
                }
                self.run_until(1_000, |_| false)?;
            }
        }
        reach("node: replaced".to_owned());
        Ok(true)
    }

    fn command_node(&mut self, command: &str, node: usize) -> Checked {
        let (request, mut body) =
            (format!("POST /api/cluster/{command}"), json!({"name": format!("n{node}")}));
        if command == "forget" && self.plan.queues.iter().any(|it| it.is_local() && it.node == node) {
            body["discard_messages"] = true.into();
        }
        self.demand((node + 1) % self.plan.nodes, &request, &body.to_string()).map(drop)
    }

    fn crash(&mut self, node: usize, fault: Fault) {
        self.site.begin(node, fault);
        // The fault may have begun with a broken disk.
        let began = self.model.faults.last().map_or(0, |it| it.start);
        self.lose_process(
            node,
            if service::may_be_short(&self.model) { 0 } else { began.saturating_sub(TOLERANCE) },
        );
    }

    fn lose_process(&mut self, node: usize, unwritten_since: u64) {
        self.model.crash(node, unwritten_since);
        // After a power cut, only keepalives would end these connections, and the simulated network has none.
        let clients = self.clients.iter_mut().filter(|client| client.profile.node == node);
        clients.for_each(|client| client.leave(&mut self.model));
    }

    /// Ends the fault, and waits until all nodes are ready, so that the next fault hits no second node.
    pub fn heal(&mut self) -> Checked {
        let Some((node, fault)) = self.fault.take() else { return Ok(()) };
        note(format_args!("{fault:?} of node {node} ends"));
        self.site.end(node);
        self.reconnect_at = None;
        match fault {
            Fault::Drain => self.command_node("resume", node)?,
            Fault::FailingSync(_) | Fault::LatePowerCut(_) => self.crash(node, Fault::PowerCut),
            _ => {}
        }
        self.start_nodes()?;
        self.model.end_fault();
        let listed: Vec<_> = self.get(node, "/api/queues?columns=name")?;
        fate::check_queues(&self.model, &listed);
        definitions::check(self)
    }

    /// Starts the nodes that do not run, and waits until all are ready.
    pub fn start_nodes(&mut self) -> Checked {
        for node in 0..self.plan.nodes {
            if !self.site.is_running(node) {
                self.site.start(node)?;
            }
        }
        self.wait_until_ready()
    }

    /// Reads a backup as the command line does. The broker may refuse or cancel it, for example in a disk alarm.
    fn back_up(&mut self) -> Checked<Option<Files>> {
        let mut ask = |method, rest: &str| {
            let (status, body) =
                self.http_as(User::Administrator, 0, &format!("{method} {EXPORT}{rest}"), "")?;
            Ok((200..300).contains(&status).then_some(body))
        };
        ask("PUT", "")?;
        let Some(list) = ask("POST", "/files")? else { return Ok(None) };
        let list: Vec<ExportedFile> = serde_json::from_slice(&list)
            .or_else(|error| violation("content: an export cannot be decoded", error))?;
        let mut files = Files::new();
        for (number, file) in list.into_iter().enumerate() {
            let mut bytes = Vec::new();
            while bytes.len() < file.length {
                let Some(part) = ask("GET", &format!("/data?file={number}&offset={}", bytes.len()))? else {
                    return Ok(None);
                };
                bytes.extend(part);
            }
            bytes.resize(file.size, 0);
            files.push((file.path, bytes));
        }
        ask("DELETE", "")?;
        Ok(Some(files))
    }

    /// Backs a single broker up, and replaces its disk by the backup.
    pub fn restore(&mut self) -> Checked {
        self.heal()?;
        self.model.begin_fault();
        self.model.doubt_node(0);
        let unconfirmed = self.model.unconfirmed();
        let Some(files) = self.back_up()? else {
            self.model.end_fault();
            return Ok(());
        };
        reach("backup: restored".to_owned());
        self.fault = Some((0, Fault::Kill));
        self.crash(0, Fault::Kill);
        self.model.restore(&unconfirmed);
        self.site.replace_disk(0, files)?;
        self.heal()
    }
}
