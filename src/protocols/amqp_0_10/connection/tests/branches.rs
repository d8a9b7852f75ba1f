//! Commands for branches of distributed transactions: the requests to the engine, how its answers become
//! results, and the codes of errors. (The engine's tests cover what branches do.)

use super::steps::{codes, completed, exception};
use super::test_client::TestClient;
use crate::codec::Composite;
use crate::spec::dtx::{self, GetTimeoutResult, RecoverResult, XaResult, XaStatus, Xid};
use crate::spec::execution::{ErrorCode, Exception, Result as ExecutionResult};
use crate::spec::session::{Completed, Detach};
use crate::spec::tx;
use fairlead_adapter::Adapter;
use fairlead_kernel::Refusal;
use fairlead_kernel::branch::{self, BranchFault, BranchStep, Standing};
use fairlead_kernel::refusal::Bound;
use fairlead_kernel::session::{Reply, Request};

const XID: Option<Xid<'_>> = Some(Xid { format: Some(7), global_id: Some(b"order"), branch_id: Some(b"1") });

/// A client whose session has selected `dtx`, with command 0.
fn selected() -> TestClient {
    let mut client = TestClient::open();
    client.command(1, &dtx::Select);
    client.sent();
    client
}

/// Returns the fields of the only result, which must be this struct.
#[track_caller]
fn result<C: Composite>(client: &mut TestClient) -> Vec<u8> {
    let sent = client.sent();
    let results: Vec<_> = sent.iter().filter(|(_, code, _)| *code == ExecutionResult::CODE).collect();
    let [(1, _, fields)] = &results[..] else { panic!("not one result: {sent:?}") };
    let value = ExecutionResult::decode(fields).unwrap().value.unwrap();
    assert_eq!(value.code, C::CODE);
    value.fields.to_vec()
}

#[test]
fn each_command_is_its_step_and_each_result_its_status() {
    let check = |expect: BranchStep, standing, status, give: &dyn Fn(&mut TestClient)| {
        let mut client = selected();
        client.script.push(Ok(Reply::Branch(standing)));
        give(&mut client);
        let xid = branch::Xid { format: 7, global: (*b"order").into(), branch: (*b"1").into() };
        assert_eq!(client.requests, [Request::Branch { xid: Box::new(xid), step: expect }]);
        let told = XaResult::decode(&result::<XaResult>(&mut client)).unwrap();
        assert_eq!(told.status, Some(status), "{expect:?}");
    };
    let (sound, undone, late) = (Standing::Sound, Standing::RolledBack, Standing::TimedOut);
    let (ok, rolled_back, timed_out) = (XaStatus::XA_OK, XaStatus::XA_RBROLLBACK, XaStatus::XA_RBTIMEOUT);
    let start = |join, resume| dtx::Start { xid: XID, join, resume };
    check(BranchStep::Start { join: false }, sound, ok, &|client| client.command(1, &start(false, false)));
    check(BranchStep::Start { join: true }, undone, rolled_back, &|client| {
        client.command(1, &start(true, false))
    });
    check(BranchStep::Resume, late, timed_out, &|client| client.command(1, &start(false, true)));
    let end = |fail, suspend| dtx::End { xid: XID, fail, suspend };
    check(BranchStep::End { fail: false }, sound, ok, &|client| client.command(1, &end(false, false)));
    check(BranchStep::End { fail: true }, undone, rolled_back, &|client| {
        client.command(1, &end(true, false))
    });
    check(BranchStep::Suspend, late, timed_out, &|client| client.command(1, &end(false, true)));
    check(BranchStep::Prepare, undone, rolled_back, &|client| client.command(1, &dtx::Prepare { xid: XID }));
    check(BranchStep::RollBack, late, timed_out, &|client| client.command(1, &dtx::Rollback { xid: XID }));
    for one_phase in [false, true] {
        let commit = dtx::Commit { xid: XID, one_phase };
        check(BranchStep::Commit { one_phase }, sound, ok, &|client| client.command(1, &commit));
    }
    let set = dtx::SetTimeout { xid: XID, timeout: Some(9) };
    check(BranchStep::SetTimeout { seconds: 9 }, sound, ok, &|client| client.command(1, &set));
}

#[test]
fn a_result_comes_before_the_completion_of_its_command() {
    let mut client = selected();
    client.script.push(Ok(Reply::Branch(Standing::Sound)));
    client.command(1, &dtx::Start { xid: XID, join: false, resume: false });
    client.command(1, &crate::spec::execution::Sync);
    let sent = client.sent();
    let place = |wanted| codes(&sent).iter().position(|code| *code == wanted);
    assert!(place(ExecutionResult::CODE).unwrap() < place(Completed::CODE).unwrap());
    assert_eq!(completed(&sent), [(0, 2)]);
}

#[test]
fn timeouts_and_branches_in_doubt_are_reported() {
    let mut client = selected();
    client.script.push(Ok(Reply::BranchTimeout(60)));
    client.command(1, &dtx::GetTimeout { xid: XID });
    let told = result::<GetTimeoutResult>(&mut client);
    assert_eq!(GetTimeoutResult::decode(&told).unwrap().timeout, Some(60));
    let xid = |n: u8| branch::Xid { format: 7, global: [n; 64].into(), branch: [].into() };
    for xids in [vec![], vec![xid(1), xid(2)]] {
        client.script.push(Ok(Reply::Branches(xids.clone())));
        client.command(1, &dtx::Recover);
        let told = result::<RecoverResult<'_>>(&mut client);
        let mut expected = vec![0xab];
        expected.extend_from_slice(&(xids.len() as u32).to_be_bytes());
        for branch::Xid { format, global, branch } in &xids {
            Xid { format: Some(*format), global_id: Some(global), branch_id: Some(branch) }
                .put(&mut expected);
        }
        let in_doubt = crate::codec::Array::from_content(&expected);
        assert_eq!(RecoverResult::decode(&told).unwrap().in_doubt, Some(in_doubt));
    }
}

/// Checks that an error is reported once and ends the session, while the connection continues.
#[track_caller]
fn fails(mut client: TestClient, expect: ErrorCode) {
    let sent = client.sent();
    assert_eq!(codes(&sent), [Exception::CODE, Detach::CODE]);
    assert_eq!(exception(&sent), expect);
    assert!(client.connection.is_open());
}

#[test]
fn invalid_commands_do_not_reach_the_engine() {
    let check = |selects: bool, expect: ErrorCode, give: &dyn Fn(&mut TestClient)| {
        let mut client = if selects { selected() } else { TestClient::open() };
        give(&mut client);
        let asked = client.requests.iter();
        assert_eq!(asked.filter(|it| !matches!(it, Request::CloseSession { .. })).count(), 0);
        fails(client, expect);
    };
    let invalid = ErrorCode::COMMAND_INVALID;
    check(false, invalid, &|client| client.command(1, &dtx::Start { xid: XID, join: false, resume: false }));
    check(true, invalid, &|client| client.command(1, &dtx::Start { xid: XID, join: true, resume: true }));
    check(true, invalid, &|client| client.command(1, &dtx::End { xid: XID, fail: true, suspend: true }));
    check(true, invalid, &|client| client.command(1, &tx::Select));
    check(true, ErrorCode::ILLEGAL_ARGUMENT, &|client| client.command(1, &dtx::Prepare { xid: None }));
    let mut client = TestClient::open();
    client.command(1, &tx::Select);
    client.sent();
    client.command(1, &dtx::Select);
    fails(client, invalid);
}

#[test]
fn refusals_have_the_codes_that_managers_know() {
    let check = |refusal: Refusal, expect| {
        let mut client = selected();
        client.script.push(Err(refusal));
        client.command(1, &dtx::Prepare { xid: XID });
        fails(client, expect);
    };
    check(BranchFault::Unknown.into(), ErrorCode::NOT_FOUND);
    check(BranchFault::Known.into(), ErrorCode::NOT_ALLOWED);
    check(BranchFault::OtherBranch.into(), ErrorCode::COMMAND_INVALID);
    check(BranchFault::NotSuspended.into(), ErrorCode::COMMAND_INVALID);
    for fault in [
        BranchFault::NotAssociated,
        BranchFault::StillAssociated,
        BranchFault::IsPrepared,
        BranchFault::NotPrepared,
        BranchFault::Busy,
        BranchFault::NotHeuristic,
    ] {
        check(fault.into(), ErrorCode::ILLEGAL_STATE);
    }
    check(BranchFault::TimeoutTooLong { limit: 3600 }.into(), ErrorCode::INVALID_ARGUMENT);
    let too_many = Refusal::TooMany { bound: Bound::Branches, limit: 2 };
    check(too_many, ErrorCode::RESOURCE_LIMIT_EXCEEDED);
}
