//! Tests of in-memory distributed transaction branches: permitted operations, and the outcome of their work.

use crate::runtime::counters::Counter;
use crate::tests::*;
use fairlead_kernel::branch::{BranchFault, BranchStep, Standing, Xid};
use fairlead_kernel::refusal::Bound;
use fairlead_kernel::settings::{Limits, Overflow};
use std::time::Duration;

const TWO: SessionId = SessionId(2);

pub(crate) fn xid(name: &str) -> Xid {
    Xid { format: 1, global: name.as_bytes().into(), branch: Box::default() }
}

pub(crate) fn step(name: &str, step: BranchStep) -> Request {
    Request::Branch { xid: Box::new(xid(name)), step }
}

pub(crate) const START: BranchStep = BranchStep::Start { join: false };
pub(crate) const END: BranchStep = BranchStep::End { fail: false };
const ONE_PHASE: BranchStep = BranchStep::Commit { one_phase: true };
pub(crate) const COMMIT: BranchStep = BranchStep::Commit { one_phase: false };

fn transacted<'a>(key: &'a str, body: &'a str) -> Publish<'a> {
    Publish { transacted: true, ..publish("", key, body) }
}

impl Client {
    pub(crate) fn branch(&mut self, name: &str, asked: BranchStep) -> Result<Standing, BranchFault> {
        self.branch_on(ONE, name, asked)
    }

    fn branch_on(
        &mut self,
        session: SessionId,
        name: &str,
        asked: BranchStep,
    ) -> Result<Standing, BranchFault> {
        match self.ask_on(session, step(name, asked)) {
            Ok(Reply::Branch(standing)) => Ok(standing),
            Err(Refusal::Branch(fault)) => Err(fault),
            other => panic!("{other:?}"),
        }
    }

    fn in_doubt(&mut self) -> Vec<Xid> {
        match self.ask(Request::RecoverBranches) {
            Ok(Reply::Branches(xids)) => xids,
            other => panic!("{other:?}"),
        }
    }
}

/// A broker with two queues, one of which had a message that a client has moved in a branch.
fn moved() -> (Arc<Broker>, Client) {
    let broker = broker();
    let mut client = Client::new(&broker);
    for queue in ["from", "to"] {
        client.declare(queue, QueueSettings::default()).unwrap();
    }
    client.publish(&[publish("", "from", "body")]);
    let got = client.get("from").unwrap();
    assert_eq!(client.branch("t", START), Ok(Standing::Sound));
    client.publish(&[transacted("to", "body")]);
    client.settle(Outcome::Accepted, &[got]);
    assert_eq!(client.branch("t", END), Ok(Standing::Sound));
    assert_eq!((client.counts("from").0, client.counts("to").0), (0, 0));
    (broker, client)
}

fn memory_is_that_of_queues(broker: &Broker) {
    let queues: u64 = broker.reports().queues().iter().map(|queue| queue.memory).sum();
    assert_eq!(broker.services().runtime().memory().used(), queues);
}

#[test]
fn a_branch_comes_into_force_in_one_phase_or_in_two() {
    for two in [false, true] {
        let (broker, mut client) = moved();
        if two {
            assert_eq!(client.branch("t", COMMIT), Err(BranchFault::NotPrepared));
            assert_eq!(client.branch("t", BranchStep::Prepare), Ok(Standing::Sound));
            assert_eq!((client.counts("from").0, client.counts("to").0), (0, 0));
            assert_eq!(client.in_doubt(), [xid("t")]);
            assert_eq!(client.branch("t", ONE_PHASE), Err(BranchFault::IsPrepared));
        }
        assert_eq!(client.branch("t", if two { COMMIT } else { ONE_PHASE }), Ok(Standing::Sound));
        assert_eq!((client.counts("from").0, client.counts("to").0), (0, 1));
        assert_eq!(client.branch("t", ONE_PHASE), Err(BranchFault::Unknown), "its name is free");
        assert_eq!(client.in_doubt(), []);
        let counted = |counter| broker.counters().get(counter);
        assert_eq!((counted(Counter::Published), counted(Counter::Enqueued)), (2, 2));
        assert_eq!((counted(Counter::Acknowledged), counted(Counter::BranchesCommitted)), (1, 1));
        memory_is_that_of_queues(&broker);
        client.ask(Request::CloseSession { end: SessionEnd::InOrder, unsettled: vec![] }).unwrap();
        assert_eq!(client.counts("from"), (0, 0), "nothing comes back");
    }
}

#[test]
fn a_rollback_gives_back_what_was_accepted_prepared_or_not() {
    for prepared in [false, true] {
        let (broker, mut client) = moved();
        if prepared {
            client.branch("t", BranchStep::Prepare).unwrap();
        }
        assert_eq!(client.branch("t", BranchStep::RollBack), Ok(Standing::Sound));
        assert_eq!(client.counts("to").0, 0);
        let back = client.get("from").unwrap();
        assert_eq!((back.body.as_str(), back.redelivered), ("body", true));
        assert_eq!(broker.counters().get(Counter::BranchesRolledBack), 1);
        memory_is_that_of_queues(&broker);
    }
}

#[test]
fn sessions_join_leave_for_a_while_and_come_back() {
    let broker = broker();
    let (mut client, mut other) = (Client::new(&broker), Client::new(&broker));
    client.declare("q", QueueSettings::default()).unwrap();
    client.branch("t", START).unwrap();
    assert_eq!(client.branch("u", START), Err(BranchFault::OtherBranch));
    assert_eq!(other.branch("t", START), Err(BranchFault::Known));
    assert_eq!(other.branch("t", BranchStep::Start { join: true }), Ok(Standing::Sound));
    other.publish(&[transacted("q", "joined")]);
    assert_eq!(client.branch("t", BranchStep::Suspend), Ok(Standing::Sound));
    client.publish(&[publish("", "q", "outside")]);
    assert_eq!(client.branch("u", BranchStep::Resume), Err(BranchFault::NotSuspended));
    assert_eq!(client.branch("t", BranchStep::Resume), Ok(Standing::Sound));
    client.publish(&[transacted("q", "resumed")]);
    assert_eq!(client.branch("u", END), Err(BranchFault::OtherBranch));
    assert_eq!(client.branch("t", END), Ok(Standing::Sound));
    assert_eq!(client.branch("t", END), Err(BranchFault::NotAssociated));
    assert_eq!(client.branch("t", ONE_PHASE), Err(BranchFault::StillAssociated));
    assert_eq!(other.branch("t", BranchStep::Suspend), Ok(Standing::Sound));
    assert_eq!(other.branch("t", END), Ok(Standing::Sound), "from where it was suspended");
    assert_eq!(client.branch("t", ONE_PHASE), Ok(Standing::Sound));
    let bodies: Vec<String> = std::iter::from_fn(|| client.get("q")).map(|got| got.body).collect();
    assert_eq!(bodies, ["outside", "joined", "resumed"]);
    assert_eq!(client.branch("t", BranchStep::Forget), Err(BranchFault::Unknown));
}

#[test]
fn a_session_that_ends_in_a_branch_undoes_it() {
    let broker = broker();
    let mut manager = Client::new(&broker);
    manager.declare("q", QueueSettings::default()).unwrap();
    manager.publish(&[publish("", "q", "body")]);
    let mut worker = Client::new(&broker);
    worker.branch("t", START).unwrap();
    let got = worker.get("q").unwrap();
    worker.settle(Outcome::Accepted, &[got]);
    worker.publish(&[transacted("q", "new")]);
    drop(worker);
    assert_eq!(manager.counts("q").0, 1, "at once");
    assert_eq!(manager.branch("t", BranchStep::Prepare), Ok(Standing::RolledBack));
    assert_eq!(manager.branch("t", BranchStep::RollBack), Ok(Standing::Sound));
    assert_eq!(manager.branch("t", BranchStep::RollBack), Err(BranchFault::Unknown));
    manager.branch("t", START).unwrap();
    assert_eq!(manager.branch("t", BranchStep::End { fail: true }), Ok(Standing::RolledBack));
    assert_eq!(manager.branch("t", ONE_PHASE), Ok(Standing::RolledBack));
    drop(manager);
    memory_is_that_of_queues(&broker);
}

#[test]
fn a_branch_that_takes_too_long_is_rolled_back_and_one_that_is_prepared_is_not() {
    let broker = broker();
    let mut client = Client::new(&broker);
    client.declare("q", QueueSettings::default()).unwrap();
    client.publish(&[publish("", "q", "body")]);
    let got = client.get("q").unwrap();
    client.branch("prepared", START).unwrap();
    client.branch("prepared", END).unwrap();
    client.branch("prepared", BranchStep::Prepare).unwrap();
    client.branch("slow", START).unwrap();
    client.settle(Outcome::Accepted, &[got]);
    assert_eq!(client.ask(step("slow", BranchStep::GetTimeout)), Ok(Reply::BranchTimeout(60)));
    let too_long = BranchStep::SetTimeout { seconds: 3601 };
    let refusal = BranchFault::TimeoutTooLong { limit: 3600 };
    assert_eq!(client.ask(step("slow", too_long)), Err(refusal.into()));
    client.ask(step("slow", BranchStep::SetTimeout { seconds: 200 })).unwrap();
    assert_eq!(client.ask(step("slow", BranchStep::GetTimeout)), Ok(Reply::BranchTimeout(200)));
    client.now = client.now.after(Duration::from_secs(199));
    assert_eq!(broker.run_due(client.now), Some(client.now.after(Duration::from_secs(1))));
    assert_eq!(client.counts("q").0, 0);
    client.now = client.now.after(Duration::from_secs(1));
    broker.run_due(client.now);
    assert_eq!(client.counts("q").0, 1);
    assert_eq!(broker.counters().get(Counter::BranchesTimedOut), 1);
    client.publish(&[transacted("q", "too late")]);
    let again = client.get("q").unwrap();
    client.settle(Outcome::Accepted, &[again]);
    assert_eq!(client.counts("q").0, 1, "what is accepted too late comes back at once");
    assert_eq!(client.branch("slow", END), Ok(Standing::TimedOut));
    assert_eq!(client.branch("slow", BranchStep::Prepare), Ok(Standing::TimedOut));
    assert_eq!(client.branch("slow", BranchStep::RollBack), Ok(Standing::TimedOut));
    assert_eq!(client.branch("slow", BranchStep::RollBack), Err(BranchFault::Unknown));
    client.branch("nobody asks", START).unwrap();
    client.now = client.now.after(Duration::from_secs(60));
    broker.run_due(client.now);
    assert_eq!(broker.services().coordinator().branches().counts(), (2, 1));
    client.now = client.now.after(Duration::from_secs(3600));
    broker.run_due(client.now);
    assert_eq!(broker.services().coordinator().branches().counts(), (1, 1), "it is not known for ever");
    assert_eq!(client.branch("prepared", COMMIT), Ok(Standing::Sound));
    assert_eq!(broker.services().coordinator().branches().next(), None);
}

#[test]
fn a_queue_that_refuses_rolls_the_branch_back() {
    let limits = Limits { max_messages: Some(1), overflow: Some(Overflow::Reject), ..Limits::default() };
    for asked in [BranchStep::Prepare, ONE_PHASE] {
        let (broker, mut client) = moved();
        client.declare("full", QueueSettings { limits: limits.clone(), ..QueueSettings::default() }).unwrap();
        client.branch("t", BranchStep::Start { join: true }).unwrap();
        client.publish(&[transacted("full", "1"), transacted("full", "2")]);
        client.branch("t", END).unwrap();
        assert_eq!(client.branch("t", asked), Ok(Standing::RolledBack));
        for (queue, ready) in [("from", 1), ("to", 0), ("full", 0)] {
            assert_eq!(client.counts(queue).0, ready, "{queue}");
        }
        let rolled_back = client.branch("t", BranchStep::RollBack);
        let known = asked == BranchStep::Prepare;
        assert_eq!(rolled_back, if known { Ok(Standing::Sound) } else { Err(BranchFault::Unknown) });
        assert_eq!(broker.counters().get(Counter::BranchesRolledBack), 1);
        memory_is_that_of_queues(&broker);
    }
}

#[test]
fn branches_are_bounded_in_number_and_bytes() {
    let authentication = Authentication { disabled: true, ..Authentication::default() };
    let settings = Settings {
        authentication,
        branches: 2,
        branch_bytes: 1500,
        transaction_bytes: 1000,
        ..Settings::default()
    };
    let broker = broker_with(settings);
    let mut client = Client::new(&broker);
    assert_eq!(client.connection.execute(TWO, Request::OpenSession, client.now), None);
    client.declare("q", QueueSettings::default()).unwrap();
    client.branch("one", START).unwrap();
    client.branch_on(TWO, "two", START).unwrap();
    let mut other = Client::new(&broker);
    let too_many = Refusal::TooMany { bound: Bound::Branches, limit: 2 };
    assert_eq!(other.ask(step("three", START)), Err(too_many));
    let body = "x".repeat(700);
    assert_eq!(client.publish(&[transacted("q", &body)]), []);
    let over_threshold = Refusal::TooMany { bound: Bound::Transaction, limit: 1000 };
    let refused = |session, refusal| [Event::PublishRefused { session, refusal }];
    assert_eq!(client.publish(&[transacted("q", &body)]), refused(ONE, over_threshold));
    let all = Refusal::TooMany { bound: Bound::BranchBytes, limit: 1500 };
    let of_two = Publish { session: TWO, ..transacted("q", &body) };
    assert_eq!(client.publish(&[of_two]), refused(TWO, all));
    client.branch("one", END).unwrap();
    client.branch("one", ONE_PHASE).unwrap();
    assert_eq!(client.publish(&[of_two]), [], "there is room again");
    // Accepted deliveries count, too. A branch that cannot take one is rolled back, and nothing is lost.
    let messages = [publish("", "q", "a"); 8];
    client.publish(&messages);
    let got: Vec<_> = (0..9).map(|_| client.get("q").unwrap().unsettled()).collect();
    let settle = Request::Settle { outcome: Outcome::Accepted, deliveries: got };
    assert_eq!(client.connection.execute(TWO, settle, client.now), None);
    assert_eq!(client.counts("q").0, 9);
    assert_eq!(client.branch_on(TWO, "two", END), Ok(Standing::RolledBack));
}
