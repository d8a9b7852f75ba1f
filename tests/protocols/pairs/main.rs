//! Property tests for every ordered pair of protocols, against a real broker.
//!
//! `cases` generates a request, and `round_trip` publishes it, consumes it and replies to it. `manual` states what must
//! arrive. The `clients` share no code with the broker, so that a bug in a codec cannot hide itself.
//!
//! The seed is fixed. Set `PROPTEST_RNG_SEED` and `PROPTEST_CASES` to try other cases.
#![allow(
    missing_docs,
    clippy::expect_used,
    clippy::unwrap_used,
    reason = "a failed test is what these are for"
)]

mod addresses;
mod cases;
mod clients;
mod contents;
mod manual;
mod model;
mod round_trip;
mod values;

use fairlead_tests::Broker;
use manual::{WayBack, way_back};
use model::Protocol::{self, Amqp010, Amqp091, Amqp100, Mqtt, Stomp};
use proptest::prelude::{Strategy, prop_oneof};
use proptest::test_runner::{Config, RngSeed, TestRunner, contextualize_config};
use round_trip::Outcome;
use std::cell::RefCell;

/// The variants of each protocol. A repeated variant is chosen more often.
const AMQP_0_9_1: &[Protocol] = &[Amqp091(131_072), Amqp091(4096)];
/// Properties must fit into one frame, so a small frame size would only have many messages refused.
const AMQP_0_9_1_PUBLISHERS: &[Protocol] = &[Amqp091(131_072)];
const AMQP_0_10: &[Protocol] = &[Amqp010(65_535), Amqp010(256)];
/// An attach with the longest address does not fit into the minimum of 512 bytes, and cannot be split.
const AMQP_1_0: &[Protocol] = &[Amqp100(131_072), Amqp100(1024)];
const MQTT: &[Protocol] = &[Mqtt(5), Mqtt(5), Mqtt(5), Mqtt(5), Mqtt(5), Mqtt(4)];
const STOMP: &[Protocol] = &[Stomp("1.2"), Stomp("1.1"), Stomp("1.0")];

fn check(publishers: &'static [Protocol], consumers: &'static [Protocol]) {
    let config = contextualize_config(Config {
        cases: 48,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        max_local_rejects: u32::MAX,
        max_shrink_iters: 4096,
        max_shrink_time: 20_000,
        ..Config::default()
    });
    // Each case logs in three times, and hashing the password would take much of its time.
    let broker = Broker::start_with("authentication: {required: false}").unwrap();
    let outcomes = RefCell::new(Vec::new());
    // Few reply addresses lead back from MQTT, so some cases are selected for that.
    let any = || cases::cases(publishers, consumers);
    let answerable = any().prop_filter("no way back", |case| matches!(way_back(case), WayBack::Leads));
    let result = TestRunner::new(config).run(&prop_oneof![3 => any(), 1 => answerable], |case| {
        let outcome = round_trip::run(broker.amqp_port(), &case);
        outcomes.borrow_mut().push(outcome);
        Ok(())
    });
    result.unwrap_or_else(|failure| panic!("{failure}"));
    // Some messages exceed a limit of the broker, but a test in which many do so would prove little.
    let outcomes = outcomes.into_inner();
    let refusals = Vec::from_iter(outcomes.iter().filter_map(|outcome| outcome.as_ref().err()));
    assert!(refusals.len() <= outcomes.len() / 3, "too many messages were refused: {refusals:#?}");
    assert!(outcomes.contains(&Ok(Outcome::Replied)), "no case has sent a reply");
}

macro_rules! pairs {
    ($($module:ident: $publishers:ident),*) => {$(
        mod $module {
            pairs!(@to $publishers; to_amqp_0_9_1: AMQP_0_9_1, to_amqp_0_10: AMQP_0_10, to_amqp_1_0: AMQP_1_0,
                to_mqtt: MQTT, to_stomp: STOMP);
        }
    )*};
    (@to $publishers:ident; $($test:ident: $consumers:ident),*) => {$(
        #[test]
        fn $test() {
            crate::check(crate::$publishers, crate::$consumers);
        }
    )*};
}

pairs!(amqp_0_9_1: AMQP_0_9_1_PUBLISHERS, amqp_0_10: AMQP_0_10, amqp_1_0: AMQP_1_0, mqtt: MQTT, stomp: STOMP);
