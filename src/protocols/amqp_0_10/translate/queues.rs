//! Translates declarations of queues. The arguments are those of Apache qpidd. Unknown arguments are stored
//! and returned by queries.

use super::declared::kept;
use super::queue_arguments::Arguments;
use super::to_map;
use crate::error::Fault;
use crate::spec::queue;
use fairlead_kernel::extensions::{Alerts, Extensions, Hysteresis, Marks};
use fairlead_kernel::hops::trace_names;
use fairlead_kernel::ids::ConnectionId;
use fairlead_kernel::selector::Selector;
use fairlead_kernel::settings::{InvalidDeclaration, Limits, Order, Overflow, QueueSettings, Setting};
use std::sync::Arc;

/// The size limit of a queue that is declared without one, in bytes.
const MAX_SIZE: u64 = 104_857_600;

/// The header with the key of messages in old-style last-value queues.
const LEGACY_LAST_VALUE_KEY: &str = "qpid.LVQ_key";

/// The group of messages without a group.
const DEFAULT_GROUP: &str = "qpid.no-group";

/// The most priority levels that a message's priority can distinguish.
const LEVELS_MAX: u64 = 256;

/// The shares of a limit, in percent, at which publishers are stopped and released.
const FLOW: (u64, u64) = (80, 70);

/// The share of a limit, in percent, at which a queue is reported as full.
const ALERT: u64 = 80;

/// The seconds between two alerts in the older form, unless an argument says otherwise.
const REPEAT_GAP: u64 = 60;

const FLOW_NAMES: [&str; 4] =
    ["qpid.flow_stop_count", "qpid.flow_resume_count", "qpid.flow_stop_size", "qpid.flow_resume_size"];

/// Returns the settings that queue.declare asks for.
pub(crate) fn queue_settings(command: &queue::Declare<'_>) -> Result<QueueSettings, Fault> {
    let given = Arguments(to_map(command.arguments.unwrap_or_default())?);
    let group_header = given.text("qpid.group_header_key");
    if group_header.is_some() && !given.flag("qpid.shared_msg_group")? {
        return Err(Fault::invalid("qpid.group_header_key is only supported with qpid.shared_msg_group=1"));
    }
    let auto_delete_delay = given.number("qpid.auto_delete_timeout")?;
    let lifetime = lifetime(&given)?;
    let (order, limits) = (order(&given)?, limits(&given, levels(&given)?.is_some())?);
    let excluded = given.text("qpid.trace.exclude").unwrap_or_default();
    let extensions = Extensions {
        centred_levels: matches!(order, Order::Priority { .. }),
        fairshare: fairshare(&given, &order)?,
        no_local: given.flag("no-local")?,
        sequence_header: short_text(&given, "qpid.queue_msg_sequence")?,
        auto_delete_delay: auto_delete_delay.unwrap_or(0).saturating_mul(1000),
        default_group: group_header.is_some().then(|| DEFAULT_GROUP.to_owned()),
        whole_sizes: true,
        limits_count_held: true,
        flow: flow(&given, &limits)?,
        alerts: alerts(&given)?,
        trace_id: short_text(&given, "qpid.trace.id")?,
        trace_exclude: trace_names(&excluded).map(str::to_owned).collect(),
        filter: filter(&given)?,
        spares_messages: lifetime == Some(Lifetime::WhileUsedOrFilled),
        ..Extensions::default()
    };
    let mut settings = QueueSettings {
        durable: command.durable,
        auto_delete: match lifetime {
            None => command.auto_delete || auto_delete_delay.is_some(),
            Some(lifetime) => lifetime != Lifetime::Unlimited,
        },
        exclusive: command.exclusive.then_some(ConnectionId(0)),
        order,
        group_header,
        alternate: command.alternate_exchange.filter(|name| !name.is_empty()).map(str::to_owned),
        limits,
        extensions: Some(Arc::new(extensions)),
        ..QueueSettings::default()
    };
    given.store_common(&mut settings)?;
    // An old-style last-value queue accepts retry delays, and ignores them.
    let checks_retries = given.has_any(&["qpid.last_value_queue_key", "qpid.group_header_key"]);
    let is_checked = |name| {
        Setting::of_argument(name).is_some_and(|it| it.name_0_10.is_some())
            && (checks_retries || name != "x-delayed-retry-min")
    };
    settings.arguments = kept(given.0);
    let conflict = settings.conflicts().find(|conflict| is_checked(conflict.argument));
    conflict.map_or(Ok(settings), |it| Err(Fault::invalid(InvalidDeclaration::Conflict(it).to_string())))
}

/// How long a queue lives, if its arguments say so. Then its flag auto-delete does not count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lifetime {
    Unlimited,
    WhileUsed,
    WhileUsedOrFilled,
}

fn lifetime(given: &Arguments) -> Result<Option<Lifetime>, Fault> {
    const NAME: &str = "qpid.lifetime-policy";
    match given.text(NAME).as_deref() {
        None => Ok(None),
        Some("manual") => Ok(Some(Lifetime::Unlimited)),
        Some("delete-if-unused") => Ok(Some(Lifetime::WhileUsed)),
        Some("delete-if-unused-and-empty") => Ok(Some(Lifetime::WhileUsedOrFilled)),
        // qpidd also knows delete-on-close, for links of AMQP 1.0.
        Some(other) => Err(Fault::invalid(format!(
            "{NAME} is \"{}\", expected manual, delete-if-unused or delete-if-unused-and-empty",
            other.escape_debug()
        ))),
    }
}

/// The selector for messages that the queue accepts.
fn filter(given: &Arguments) -> Result<Option<String>, Fault> {
    let Some(text) = given.text("qpid.filter") else { return Ok(None) };
    match Selector::parse(&text) {
        Ok(selector) => Ok(selector.map(|_| text)),
        Err(error) => Err(Fault::invalid(format!("qpid.filter: {error}"))),
    }
}

/// Reads a text that is sent with every delivery, for example the name of a header. It has to be a short
/// string.
fn short_text(given: &Arguments, argument: &str) -> Result<Option<String>, Fault> {
    let name = given.text(argument).filter(|name| !name.is_empty());
    match name {
        Some(name) if name.len() > usize::from(u8::MAX) => {
            Err(Fault::invalid(format!("{argument} is longer than 255 octets")))
        }
        name => Ok(name),
    }
}

/// The number of priority levels, if there are any.
fn levels(given: &Arguments) -> Result<Option<u16>, Fault> {
    let levels = given.number_of(&["qpid.priorities", "x-qpid-priorities"])?;
    Ok(levels.filter(|levels| *levels > 0).and_then(|levels| u16::try_from(levels.min(LEVELS_MAX)).ok()))
}

fn order(given: &Arguments) -> Result<Order, Fault> {
    let mut key = given.text("qpid.last_value_queue_key").filter(|key| !key.is_empty());
    for name in ["qpid.last_value_queue", "qpid.last_value_queue_no_browse"] {
        if key.is_none() && given.flag(name)? {
            key = Some(LEGACY_LAST_VALUE_KEY.to_owned());
        }
    }
    match (key, levels(given)?) {
        (Some(_), Some(_)) => Err(Fault::invalid("a last-value queue cannot have qpid.priorities")),
        (Some(key), None) => Ok(Order::LastValue { key }),
        (None, Some(levels)) => Ok(Order::Priority { levels }),
        (None, None) => Ok(Order::Fifo),
    }
}

/// The share of each level, from level 0 on; empty if there are no shares.
fn fairshare(given: &Arguments, order: &Order) -> Result<Vec<u32>, Fault> {
    let every = given.number_of(&["qpid.fairshare", "x-qpid-fairshare"])?.unwrap_or(0);
    let mut single = given.numbered("x-qpid-fairshare-")?;
    single.extend(given.numbered("qpid.fairshare-")?);
    let Order::Priority { levels } = *order else {
        return match every == 0 && single.is_empty() {
            true => Ok(Vec::new()),
            false => Err(Fault::invalid("qpid.fairshare needs qpid.priorities")),
        };
    };
    let share = |share: u64| u32::try_from(share).unwrap_or(u32::MAX);
    let mut shares = vec![share(every); levels.into()];
    for (level, of_level) in single {
        let there = usize::try_from(level).ok().and_then(|level| shares.get_mut(level));
        let none = || {
            Fault::invalid(format!("qpid.fairshare-{level}: the queue has {levels} levels, numbered from 0"))
        };
        *there.ok_or_else(none)? = share(of_level);
    }
    let any = shares.iter().any(|share| *share > 0);
    Ok(if any { shares } else { Vec::new() })
}

fn limits(given: &Arguments, prioritized: bool) -> Result<Limits, Fault> {
    let overflow = match given.text("qpid.policy_type").as_deref() {
        Some("ring" | "ring_strict") if prioritized => Overflow::DropLowest,
        Some("ring" | "ring_strict") => Overflow::DropHead,
        Some("self-destruct") => Overflow::SelfDestruct,
        _ => Overflow::Reject,
    };
    Ok(Limits {
        max_messages: given.number("qpid.max_count")?.filter(|count| *count != 0),
        max_bytes: match given.number("qpid.max_size")? {
            None => Some(MAX_SIZE),
            Some(0) => None,
            some => some,
        },
        overflow: Some(overflow),
        ..Limits::default()
    })
}

/// The limits at which publishers are stopped and released. They come from the arguments, or else from the
/// queue's limits. A ring queue has none, because it always has room.
fn flow(given: &Arguments, limits: &Limits) -> Result<Hysteresis, Fault> {
    let ring = matches!(limits.overflow, Some(Overflow::DropHead | Overflow::DropLowest));
    if !given.has_any(&FLOW_NAMES) {
        let share = |limit: Option<u64>| {
            let [up, down] = [FLOW.0, FLOW.1].map(|percent| percent_of(limit.unwrap_or(0), percent));
            (up > 0 && !ring).then_some(Marks { up, down })
        };
        return Ok(Hysteresis { messages: share(limits.max_messages), bytes: share(limits.max_bytes) });
    }
    let [stop_count, resume_count, stop_size, resume_size] = FLOW_NAMES;
    let marks = |stop: &str, resume: &str, limit: Option<u64>| {
        let up = given.number(stop)?.unwrap_or(0);
        let down = given.number(resume)?.filter(|down| *down > 0).unwrap_or(up);
        if down > up {
            return Err(Fault::invalid(format!("{resume} is {down}, expected at most {stop} ({up})")));
        }
        if let Some(limit) = limit.filter(|limit| *limit < up) {
            return Err(Fault::invalid(format!(
                "{stop} is {up}, expected at most the queue's limit, {limit}"
            )));
        }
        Ok((up > 0 && !ring).then_some(Marks { up, down }))
    };
    Ok(Hysteresis {
        messages: marks(stop_count, resume_count, limits.max_messages)?,
        bytes: marks(stop_size, resume_size, limits.max_bytes)?,
    })
}

/// When the queue is reported as full. That comes from the arguments, or else from a limit that is given.
fn alerts(given: &Arguments) -> Result<Alerts, Fault> {
    let marks = |up: &[&str], down: &str, limit: &str| {
        let limit = given.number(limit)?.map(|limit| percent_of(limit, ALERT));
        let up = given.number_of(up)?.or(limit).unwrap_or(0);
        let given_down = given.number(down)?.filter(|down| *down > 0);
        if let Some(wrong) = given_down.filter(|down| *down > up) {
            return Err(Fault::invalid(format!(
                "{down} is {wrong}, expected at most the upper threshold, {up}"
            )));
        }
        Ok((up > 0).then_some(Marks { up, down: given_down.unwrap_or(up / 2) }))
    };
    let gap = given.number_of(&["qpid.alert_repeat_gap", "x-qpid-minimum-alert-repeat-gap"])?;
    let downs = ["qpid.alert_count_down", "qpid.alert_size_down"];
    Ok(Alerts {
        marks: Hysteresis {
            messages: marks(
                &["qpid.alert_count_up", "qpid.alert_count", "x-qpid-maximum-message-count"],
                downs[0],
                "qpid.max_count",
            )?,
            bytes: marks(
                &["qpid.alert_size_up", "qpid.alert_size", "x-qpid-maximum-message-size"],
                downs[1],
                "qpid.max_size",
            )?,
        },
        // A client that gives the lower limits knows both events.
        repeat_gap: (!given.has_any(&downs)).then(|| gap.unwrap_or(REPEAT_GAP).saturating_mul(1000)),
    })
}

fn percent_of(number: u64, percent: u64) -> u64 {
    let share = u128::from(number) * u128::from(percent) / 100;
    u64::try_from(share).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::Map;
    use crate::translate::map_content;
    use fairlead_kernel::Value;

    fn declared(arguments: &[(&str, Value)]) -> Result<QueueSettings, Fault> {
        let arguments: Vec<_> =
            arguments.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect();
        let content = map_content(&arguments);
        queue_settings(&queue::Declare {
            arguments: Some(Map::from_content(&content)),
            ..queue::Declare::default()
        })
    }

    fn extensions(arguments: &[(&str, Value)]) -> Extensions {
        let settings = declared(arguments).expect("they are right");
        Extensions::clone(&settings.extensions.expect("this protocol's queues have some"))
    }

    fn number(number: i64) -> Value {
        Value::Int64(number)
    }

    #[test]
    fn numeric_arguments_are_integers_and_not_negative() {
        let numbers = ["qpid.max_count", "qpid.max_size", "qpid.priorities", "x-qpid-fairshare-1"];
        let alerts = ["qpid.alert_count_down", "x-qpid-maximum-message-size", "qpid.alert_repeat_gap"];
        let delays = ["qpid.auto_delete_timeout", "qpid.fairshare"];
        for name in numbers.iter().chain(&alerts).chain(&delays).chain(&FLOW_NAMES) {
            for wrong in [number(-1), Value::Float64(2.0), Value::Text("3.5".to_owned()), Value::List(vec![])]
            {
                assert!(declared(&[(name, wrong.clone())]).is_err(), "{name} {wrong:?}");
            }
        }
        let settings =
            declared(&[("qpid.max_count", Value::Text("3".to_owned()))]).expect("a text of a number");
        assert_eq!(settings.limits.max_messages, Some(3));
    }

    #[test]
    fn a_lifetime_takes_the_place_of_auto_delete() {
        let of = |word: &str| declared(&[("qpid.lifetime-policy", Value::Text(word.to_owned()))]);
        for (word, expected) in [
            ("manual", (false, false)),
            ("delete-if-unused", (true, false)),
            ("delete-if-unused-and-empty", (true, true)),
        ] {
            let settings = of(word).expect(word);
            let spares = settings.extensions.is_some_and(|extensions| extensions.spares_messages);
            assert_eq!((settings.auto_delete, spares), expected, "{word}");
        }
        let refused = of("delete-on-close").expect_err("there are no links").text;
        assert!(
            refused.contains("qpid.lifetime-policy is \"delete-on-close\", expected manual"),
            "{refused}"
        );
    }

    #[test]
    fn a_filter_is_a_selector() {
        let of = |text: &str| declared(&[("qpid.filter", Value::Text(text.to_owned()))]);
        let filter = |text: &str| of(text).expect(text).extensions.and_then(|it| it.filter.clone());
        assert_eq!(filter("colour = 'red'").as_deref(), Some("colour = 'red'"));
        assert_eq!(filter(" "), None);
        let refused = of("colour =").expect_err("it is none").text;
        assert!(refused.contains("qpid.filter: selector, character"), "{refused}");
    }

    #[test]
    fn names_of_a_trace_stand_between_commas_or_blanks() {
        let text = |text: &str| Value::Text(text.to_owned());
        let given = extensions(&[("qpid.trace.id", text("me")), ("qpid.trace.exclude", text("a, b,c"))]);
        assert_eq!(
            (given.trace_id.as_deref(), &given.trace_exclude[..]),
            (Some("me"), &["a", "b", "c"].map(str::to_owned)[..])
        );
        let none = extensions(&[("qpid.trace.id", text("")), ("qpid.trace.exclude", text(""))]);
        assert_eq!((none.trace_id, none.trace_exclude), (None, Vec::new()));
        assert!(declared(&[("qpid.trace.id", text(&"i".repeat(256)))]).is_err());
    }

    #[test]
    fn publishers_wait_at_shares_of_the_limits_by_default() {
        let flow = |arguments: &[(&str, Value)]| extensions(arguments).flow;
        let marks = |up, down| Some(Marks { up, down });
        assert_eq!(flow(&[]), Hysteresis { messages: None, bytes: marks(83_886_080, 73_400_320) });
        let counted = flow(&[("qpid.max_count", number(10)), ("qpid.max_size", number(0))]);
        assert_eq!(counted, Hysteresis { messages: marks(8, 7), bytes: None });
        assert_eq!(flow(&[("qpid.flow_stop_count", number(0))]), Hysteresis::default());
        let given = flow(&[("qpid.flow_stop_count", number(9)), ("qpid.flow_resume_count", number(4))]);
        assert_eq!(given, Hysteresis { messages: marks(9, 4), bytes: None });
        let ring =
            flow(&[("qpid.policy_type", Value::Text("ring".to_owned())), ("qpid.max_count", number(9))]);
        assert_eq!(ring, Hysteresis::default());
        let wrong = [("qpid.flow_stop_count", number(4)), ("qpid.flow_resume_count", number(5))];
        assert!(declared(&wrong).is_err());
        assert!(declared(&[("qpid.flow_stop_size", number(9)), ("qpid.max_size", number(8))]).is_err());
    }

    #[test]
    fn a_queue_is_full_at_its_marks_or_at_a_share_of_a_limit_that_was_given() {
        let alerts = |arguments: &[(&str, Value)]| extensions(arguments).alerts;
        assert_eq!(alerts(&[]).marks, Hysteresis::default());
        let given = alerts(&[("qpid.alert_count", number(5)), ("qpid.alert_count_down", number(3))]);
        assert_eq!(given.marks.messages, Some(Marks { up: 5, down: 3 }));
        assert_eq!(given.repeat_gap, None);
        let legacy = alerts(&[
            ("x-qpid-maximum-message-size", number(100)),
            ("x-qpid-minimum-alert-repeat-gap", number(7)),
        ]);
        assert_eq!((legacy.marks.bytes, legacy.repeat_gap), (Some(Marks { up: 100, down: 50 }), Some(7000)));
        assert_eq!(alerts(&[("qpid.max_count", number(10))]).marks.messages, Some(Marks { up: 8, down: 4 }));
        assert!(declared(&[("qpid.alert_size", number(5)), ("qpid.alert_size_down", number(6))]).is_err());
    }

    #[test]
    fn fairshares_need_priorities() {
        let levels = ("qpid.priorities", number(3));
        let shares = |more: &[(&str, Value)]| {
            let arguments: Vec<_> = std::iter::once(levels.clone()).chain(more.iter().cloned()).collect();
            declared(&arguments).map(|settings| settings.extensions.map(|it| it.fairshare.clone()))
        };
        assert_eq!(shares(&[]).unwrap(), Some(vec![]));
        assert_eq!(shares(&[("qpid.fairshare", number(4))]).unwrap(), Some(vec![4, 4, 4]));
        let one = shares(&[("qpid.fairshare-1", number(2)), ("x-qpid-fairshare", number(5))]);
        assert_eq!(one.unwrap(), Some(vec![5, 2, 5]));
        assert!(shares(&[("qpid.fairshare-3", number(2))]).is_err(), "there is no level 3");
        assert!(declared(&[("qpid.fairshare", number(2))]).is_err(), "there are no levels");
        let key = ("qpid.last_value_queue_key", Value::Text("k".to_owned()));
        assert!(declared(&[levels, key]).is_err(), "last values have no levels");
    }

    #[test]
    fn a_ring_with_priorities_drops_the_lowest_and_self_destruct_is_no_ring() {
        let policy = |name: &str| ("qpid.policy_type", Value::Text(name.to_owned()));
        let overflow = |arguments: &[_]| declared(arguments).expect("they are right").limits.overflow;
        assert_eq!(overflow(&[policy("ring")]), Some(Overflow::DropHead));
        assert_eq!(
            overflow(&[policy("ring"), ("x-qpid-priorities", number(10))]),
            Some(Overflow::DropLowest)
        );
        assert_eq!(overflow(&[policy("self-destruct")]), Some(Overflow::SelfDestruct));
        assert_eq!(overflow(&[policy("flow_to_disk")]), Some(Overflow::Reject));
    }
}
