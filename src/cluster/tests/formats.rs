//! What is stored has to be read by every later version.

use std::fmt::Debug;

use fairlead_consensus::codec::Codec;

use crate::founding::{Charter, Identity};
use crate::log::roster::{Command, Contact, Member, Roster, Snapshot};

const ONE: &str = "0000000000000001";
const TWO: &str = "0000000000000002";
const CONTACT: &str = "00000001 61 00000001 62";

fn check<T: Codec + Debug + PartialEq>(value: T, golden: String) {
    assert_eq!(format!("{:x}", value.encode()), golden.replace(' ', ""));
    assert_eq!(T::decode(value.encode()).unwrap(), value);
}

#[test]
fn stored_bytes_never_change() {
    let contact = || Contact { name: "a".into(), address: "b".into() };
    check(Command::Admit { node: 1, contact: contact() }, format!("00 {ONE} {CONTACT}"));
    check(Command::Forget { node: 1 }, format!("01 {ONE}"));
    check(
        Command::Begin { node: 1, process: 2, after: 3, contact: contact() },
        format!("02 {ONE} {TWO} 00000003 {CONTACT}"),
    );
    check(vec![Command::End { run: 3 }], "00000001 03 00000003".into());
    check(
        Command::Change { run: 3, number: 1, change: "c".into() },
        format!("04 00000003 {ONE} 00000001 63"),
    );

    let charter = Charter { cluster: 2, founders: [(1, contact())].into() };
    check(Identity::New { id: 1 }, format!("00 {ONE}"));
    check(
        Identity::Member { id: 1, name: "a".into(), charter },
        format!("01 {ONE} 00000001 61 {TWO} 00000001 {ONE} {CONTACT}"),
    );

    let member = Member { contact: contact(), run: 3, running: true, process: 2, changes: 1 };
    let roster = Roster { members: [(1, member)].into(), forgotten: [2].into(), last_run: 4 };
    check(
        Snapshot::First { roster, application: "c".into() },
        format!("00 00000001 {ONE} {CONTACT} 00000003 01 {TWO} {ONE} 00000001 {TWO} 00000004 00000001 63"),
    );
}
