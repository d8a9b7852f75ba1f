//! Combines a publisher, a consumer and a request into one test case.

use crate::addresses::{self, ReplyTo, topic_of};
use crate::contents::contents;
use crate::model::{Content, Protocol};
use proptest::prelude::*;
use proptest::sample::select;
use proptest::strategy::Union;

#[derive(Clone, Debug)]
pub struct Case {
    pub publisher: Protocol,
    pub consumer: Protocol,
    /// The end of the request's routing key.
    pub subject: String,
    pub reply_to: ReplyTo,
    pub content: Content,
}

pub fn cases(publishers: &[Protocol], consumers: &'static [Protocol]) -> impl Strategy<Value = Case> + use<> {
    Union::new(publishers.iter().map(|&publisher| {
        let subject = addresses::name().prop_filter("an MQTT topic has no wildcards", move |subject| {
            !matches!(publisher, Protocol::Mqtt(_)) || topic_of(subject).is_some()
        });
        (select(consumers), subject, addresses::reply_to(publisher), contents(publisher)).prop_map(
            move |(consumer, subject, reply_to, content)| Case {
                publisher,
                consumer,
                subject,
                reply_to,
                content,
            },
        )
    }))
}
