//! The faults that are injected into a cluster, and their durations.

use super::network::Route;
use super::plan::{DataLoss, Severity};
use super::watch::Loss;
use super::world::World;
use crate::oracle::Checked;

/// A fault that lasts for some time.
#[derive(Debug)]
pub(crate) enum Fault {
    Cut(Vec<Route>),
    Slow(Route),
    Paused(usize),
    DiskHangs(usize),
    Unreadable(usize),
    PowerFails(usize),
    Down(usize),
}

impl World {
    /// When a fault that begins now ends: at once, around the end of a lease, or around the end of a run.
    fn fault_end(&mut self) -> u64 {
        let (least, spread) = match self.random.below(3) {
            _ if !self.plan.is_harsh() => (0, 500),
            0 => (0, 500),
            1 => (500, 3_000),
            _ => (self.plan.node_timeout - 500, 5_000),
        };
        self.witness.time.now() + least + self.random.below(spread)
    }

    fn add_fault(&mut self, kind: &'static str, fault: Fault) {
        let end = self.fault_end();
        self.witness.note(kind, format_args!("{fault:?} until {end}"));
        self.faults.push((end, fault));
    }

    fn cut(&mut self, kind: &'static str, is_cut: impl Fn(usize, usize) -> bool) {
        let nodes = self.plan.nodes;
        let routes = (0..nodes).flat_map(|from| (0..nodes).map(move |to| (from, to)));
        let routes: Vec<Route> = routes.filter(|(from, to)| from != to && is_cut(*from, *to)).collect();
        self.network.lock().cuts.extend(&routes);
        self.add_fault(kind, Fault::Cut(routes));
    }

    pub fn begin_fault(&mut self) {
        let nodes = self.plan.nodes as u64;
        let node = self.random.below(nodes) as usize;
        let other = (node + 1 + self.random.below(nodes - 1) as usize) % self.plan.nodes;
        if self.plan.severity == Severity::Rolling {
            if self.faults.is_empty() && self.is_whole().is_ok() {
                self.stop_process(node);
            }
            return;
        }
        if self.random.one_in(4) && self.begin_data_loss(node) {
            return;
        }
        match self.random.below(if self.plan.is_mild() { 13 } else { 20 }) {
            0..4 => {
                self.witness.note("broken connections", format_args!("some"));
                self.network.lock().break_connections(usize::MAX);
            }
            4 | 5 => {
                let side = 1 + self.random.below((1 << nodes) - 2);
                self.cut("partition", |from, to| (side >> from) & 1 != (side >> to) & 1);
            }
            6 => self.cut("cut", |from, to| [(from, to), (to, from)].contains(&(node, other))),
            7 => self.cut("one-way cut", |from, to| (from, to) == (node, other)),
            8 => {
                let deaf = self.random.one_in(2);
                self.cut("one-way cut", |from, to| node == if deaf { to } else { from });
            }
            9 => {
                self.network.lock().delays.insert((node, other), 20 + self.random.below(600));
                self.add_fault("slow link", Fault::Slow((node, other)));
            }
            19 if self.random.one_in(3) => (0..self.plan.nodes).for_each(|node| self.end_process(node, true)),
            choice => self.begin_process_fault(node, choice),
        }
    }

    fn pause(&mut self, node: usize) {
        self.machines[node].process.iter_mut().for_each(|process| process.paused = true);
        self.add_fault("pause", Fault::Paused(node));
    }

    /// Returns false if no data can be lost now.
    fn begin_data_loss(&mut self, node: usize) -> bool {
        match self.plan.data_loss {
            DataLoss::LostDisks => self.lose_disks(node),
            DataLoss::Unreadable(node) if self.machines[node].process.is_some() => {
                self.witness.queue_disks[node].lock().fails_reads = true;
                self.add_fault("unreadable disk", Fault::Unreadable(node));
                true
            }
            DataLoss::Unreadable(_) | DataLoss::None => false,
        }
    }

    fn end_failing_reads(&mut self, node: usize) {
        if std::mem::take(&mut self.witness.queue_disks[node].lock().fails_reads) {
            self.model.lose(node, Loss::Reads);
        }
    }

    fn begin_process_fault(&mut self, node: usize, choice: u64) {
        let Some(process) = &mut self.machines[node].process else { return };
        match choice {
            10 | 11 => self.pause(node),
            12 => {
                process.hanging[self.random.below(2) as usize] = true;
                self.add_fault("hanging disk", Fault::DiskHangs(node));
            }
            13 => {
                self.machines[node].fail_soon(&mut self.random);
                self.add_fault("torn write", Fault::PowerFails(node));
            }
            14 | 15 if !process.paused && !process.stopping => self.stop_process(node),
            _ => self.end_process(node, choice > 17),
        }
    }

    pub fn stop_process(&mut self, node: usize) {
        let Some(process) = &mut self.machines[node].process else { return };
        self.witness.note("stop", format_args!("node {node}"));
        process.broker.drain();
        process.stop();
        self.model.lose(node, Loss::Process);
        self.disconnect_all(node);
    }

    /// End the process of a node. Another one starts later.
    pub fn end_process(&mut self, node: usize, power_cut: bool) {
        let Some(process) = &self.machines[node].process else { return };
        let power_cut = power_cut || process.power_fails;
        self.network.lock().end_process(node, power_cut);
        self.machines[node].end_process(power_cut, &mut self.random);
        self.end_failing_reads(node);
        self.add_fault(if power_cut { "power cut" } else { "exit" }, Fault::Down(node));
        self.model.lose(node, Loss::Process);
        self.disconnect_all(node);
    }

    /// End the faults that last no longer than that time.
    pub fn end_faults(&mut self, time: u64) -> Checked {
        while let Some(at) = self.faults.iter().position(|(end, _)| *end <= time) {
            let (_, fault) = self.faults.remove(at);
            self.witness.note("over", format_args!("{fault:?}"));
            match fault {
                Fault::Cut(routes) => self.network.lock().cuts.retain(|route| !routes.contains(route)),
                Fault::Slow(route) => drop(self.network.lock().delays.remove(&route)),
                Fault::Paused(node) => {
                    self.machines[node].process.iter_mut().for_each(|it| it.paused = false)
                }
                Fault::DiskHangs(node) => {
                    self.machines[node].process.iter_mut().for_each(|it| it.hanging = [false; 2])
                }
                Fault::Unreadable(node) => self.end_failing_reads(node),
                Fault::PowerFails(node) => {
                    if self.machines[node].process.as_ref().is_some_and(|process| process.power_fails) {
                        self.end_process(node, true);
                    }
                }
                Fault::Down(node) => {
                    self.machines[node].start(&self.plan, &self.network, &mut self.random)?;
                    self.check_election(node)?;
                }
            }
        }
        Ok(())
    }
}
