//! Draws queue arguments and policy keys from the product's table of settings.

use super::{Focus, Mix, pick};
use crate::model::KEY_HEADER;
use crate::plan::{Action, MIB, Order, Plan, Role, Settings, Step};
use fairlead_journal::backend::simulated::Random;
use fairlead_kernel::settings::{SETTINGS, Setting, Unit, Values};
use serde_json::{Value, json};

pub const EXCHANGE: &str = "x-dead-letter-exchange";
pub const ROUTING_KEY: &str = "x-dead-letter-routing-key";
pub const DEAD_LETTER_KEY: &str = "dead";

/// The settings whose effect on the fate of a message the model knows. Many of them have none.
const MODELLED: &[&str] = &[
    "x-queue-type",
    "x-max-length",
    "x-max-length-bytes",
    "x-overflow",
    "x-message-ttl",
    "x-expires",
    "x-max-age",
    "x-stream-max-segment-size-bytes",
    "x-dead-letter-exchange",
    "x-dead-letter-routing-key",
    "x-dead-letter-strategy",
    "x-delivery-limit",
    "x-delivery-limit-counts",
    "x-consumer-timeout",
    "x-consumer-timeout-action",
    "x-requeue-position",
    "x-discards",
    "x-message-age-warning",
    "x-max-delayed",
    "x-delayed-retry-min",
    "x-delayed-retry-max",
    "x-delayed-retry-multiplier",
    "x-delayed-retry-jitter",
    "x-delayed-retry-type",
    "x-max-delivery-rate",
    "x-max-delivery-burst",
    "x-max-unacked",
    "x-max-unacked-per-key",
    "x-deduplication-window",
    "x-message-deduplication",
    "x-deduplication-scope",
    "x-cache-ttl",
    "x-cache-size",
    "x-deduplication-header",
    "x-max-deduplication-ids",
    "x-max-priority",
    "x-last-value-key",
    "x-group-key",
    "x-fair-key",
    "x-max-fair-keys",
    "x-single-active-consumer",
    "x-queue-mode",
];

/// Settings that a declaration accepts, or that have an effect, only together with another one.
const PREREQUISITES: &[(&str, &str)] = &[
    ("x-dead-letter-", "x-dead-letter-exchange"),
    ("x-delayed-retry-", "x-delayed-retry-min"),
    ("x-consumer-timeout-", "x-consumer-timeout"),
    ("x-delivery-limit-", "x-delivery-limit"),
    ("x-max-delivery-", "x-max-delivery-rate"),
    ("x-max-unacked-per-key", "x-fair-key"),
    ("x-max-fair-keys", "x-fair-key"),
    ("x-overflow", "x-max-length"),
    ("x-cache-", "x-message-deduplication"),
];

/// The settings that plans may use.
fn modelled() -> Vec<&'static Setting> {
    SETTINGS.iter().filter(|setting| MODELLED.contains(&setting.name)).collect()
}

fn named(names: &[&str]) -> Vec<&'static Setting> {
    names.iter().copied().filter_map(Setting::of_argument).collect()
}

/// The few settings that a plan uses.
pub(super) fn enable(mix: &Mix, random: &mut Random) -> Vec<&'static Setting> {
    // Most applications use only the settings that remove messages, and a route for those.
    let deaths = ["x-max-length", "x-max-length-bytes", "x-message-ttl", "x-message-ttl", "x-delivery-limit"];
    let tables = [&modelled(), &named(&[&deaths[..], &["x-expires"]].concat())];
    let count = random.below(if mix.focuses.is_empty() { 7 } else { 3 }) as usize;
    let mut enabled: Vec<_> = tables.iter().cycle().take(count).map(|rows| pick(random, rows)).collect();
    if mix.has(Focus::DeadLetters, 12, random) {
        enabled.extend(named(&["x-dead-letter-exchange"]));
        // Otherwise, messages die by their own time to live, or are rejected.
        enabled.extend(named(&[pick(random, &deaths)]).into_iter().filter(|_| !random.one_in(3)));
        enabled.extend(named(&["x-dead-letter-strategy"]).into_iter().filter(|_| random.one_in(2)));
    }
    if mix.focuses.contains(&Focus::DeadLetters) && random.one_in(12) {
        enabled.extend(named(&["x-last-value-key"]));
    }
    if (mix.focuses.contains(&Focus::Memory) || mix.focuses.contains(&Focus::Disk)) && random.one_in(2) {
        // These change what a queue keeps in memory.
        let kinds = [
            "x-max-priority",
            "x-last-value-key",
            "x-group-key",
            "x-fair-key",
            "x-message-deduplication",
            "x-delayed-retry-min",
        ];
        enabled.extend(named(&[pick(random, &kinds)]));
    }
    if mix.focuses.contains(&Focus::Holding) {
        let kinds = [
            "x-delivery-limit",
            "x-delivery-limit",
            "x-consumer-timeout-action",
            "x-delayed-retry-min",
            "x-fair-key",
        ];
        enabled.extend(named(&[pick(random, &kinds)]).into_iter().filter(|_| !random.one_in(3)));
    }
    if mix.focuses.contains(&Focus::LocalQueues) {
        enabled.extend(named(&["x-dead-letter-strategy"]).into_iter().filter(|_| random.one_in(2)));
    }
    if mix.focuses.contains(&Focus::FullTarget) || mix.focuses.contains(&Focus::LocalQueues) {
        enabled.extend(named(&["x-expires"]).into_iter().filter(|_| random.one_in(3)));
    }
    if mix.focuses.contains(&Focus::Deduplication) {
        let kinds = [
            "x-deduplication-window",
            "x-deduplication-window",
            "x-message-deduplication",
            "x-message-deduplication",
            "x-last-value-key",
        ];
        enabled.extend(named(&[pick(random, &kinds)]));
    }
    enabled
}

/// The arguments of a queue that takes dead letters, and has a route for its own.
pub fn for_dead_letters(queue: usize, random: &mut Random) -> Settings {
    let name = pick(
        random,
        &[
            "x-message-ttl",
            "x-message-ttl",
            "x-overflow",
            "x-overflow",
            "x-last-value-key",
            "x-max-priority",
            "x-deduplication-window",
            "x-message-deduplication",
            "x-fair-key",
        ],
    );
    let used = with_prerequisites(&named(&[name, "x-dead-letter-exchange"]));
    used.iter().map(|setting| (setting.name.to_owned(), draw_value(setting, queue, random))).collect()
}

/// The exchange for the dead letters of a queue.
pub fn dead_letter_exchange(queue: usize) -> String {
    format!("dead-letters.{queue}")
}

/// The settings that send dead letters to a queue through the default exchange.
pub fn route_by_name(queue: &str) -> [(String, Value); 2] {
    [(EXCHANGE.to_owned(), json!("")), (ROUTING_KEY.to_owned(), json!(queue))]
}

/// Replaces the exchanges for dead letters by the default exchange, as the manual's examples do.
pub fn use_default_exchange(plan: &mut Plan) {
    let target = |source| plan.queues.iter().find(|it| it.role == Role::DeadLetters { source });
    let targets: Vec<_> = (0..plan.queues.len()).map(|it| Some(target(it)?.name.clone())).collect();
    let orders = plan.steps.iter_mut().filter_map(|step| match step {
        Step::Administer(Order { queue, action, .. }) | Step::Preview(Order { queue, action, .. }) => {
            match action {
                Action::SetPolicy { settings, .. }
                | Action::Overrule(settings)
                | Action::Update(settings) => Some((*queue, settings)),
                _ => None,
            }
        }
        _ => None,
    });
    for (queue, settings) in plan.queues.iter_mut().map(|it| &mut it.arguments).enumerate().chain(orders) {
        let Some(target) = &targets[queue] else { continue };
        settings.remove(ROUTING_KEY);
        match settings.get(EXCHANGE) {
            Some(Value::Null) => drop(settings.insert(ROUTING_KEY.to_owned(), Value::Null)),
            Some(_) => settings.extend(route_by_name(target)),
            None => {}
        }
    }
}

/// The settings, and those that they need.
fn with_prerequisites(settings: &[&'static Setting]) -> Vec<&'static Setting> {
    let needed =
        PREREQUISITES.iter().filter(|(prefix, _)| settings.iter().any(|it| it.name.starts_with(prefix)));
    needed.filter_map(|(_, name)| Setting::of_argument(name)).chain(settings.iter().copied()).collect()
}

/// Values for most of the enabled settings that `is_allowed` selects.
pub fn draw(
    enabled: &[&'static Setting],
    queue: usize,
    is_allowed: impl Fn(&Setting) -> bool,
    random: &mut Random,
) -> Settings {
    let used: Vec<_> = enabled.iter().copied().filter(|_| !random.one_in(5)).collect();
    let used = with_prerequisites(&used).into_iter().filter(|setting| is_allowed(setting));
    let mut settings: Settings =
        used.map(|setting| (setting.name.to_owned(), draw_value(setting, queue, random))).collect();
    // Only a quorum queue accepts this argument.
    if settings.contains_key("x-delivery-limit")
        && Setting::of_argument("x-queue-type").is_some_and(is_allowed)
    {
        settings.insert("x-queue-type".to_owned(), json!("quorum"));
    }
    settings
}

/// A value at one of the setting's limits, or one that matters within a plan.
fn draw_value(setting: &Setting, queue: usize, random: &mut Random) -> Value {
    match setting.values {
        _ if setting.name == "x-dead-letter-exchange" => json!(dead_letter_exchange(queue)),
        _ if setting.name == "x-dead-letter-routing-key" => json!(DEAD_LETTER_KEY),
        Values::Number(least, most, unit) => {
            let usual = match unit {
                Unit::Milliseconds if setting.name == "x-message-ttl" => [20, 5_000, 5_000, 86_400_000],
                Unit::Milliseconds if setting.name == "x-expires" => [4_000, 4_000, 5_000, 60_000],
                Unit::Milliseconds => [5_000, 5_000, 60_000, 86_400_000],
                Unit::Bytes => [1_000, 100_000, MIB, 20 * MIB],
                _ if setting.name == "x-delivery-limit" => [0, 0, 1, 10],
                Unit::Messages | Unit::Other(_) => [1, 3, 10, 200],
            };
            let value = pick(random, &usual).cast_signed().clamp(least, most);
            json!(pick(random, &[least, most, value, value, value, value]))
        }
        Values::Rate => json!(100),
        Values::Age => json!("1D"),
        Values::Text | Values::Name | Values::Names => json!(KEY_HEADER),
        Values::Flag => json!(!random.one_in(4)),
        // A stream takes hardly any other argument, so it is drawn separately.
        Values::Word(words) => {
            json!(pick(random, &words.iter().filter(|word| **word != "stream").collect::<Vec<_>>()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Settings that no plan uses, by what the model lacks for them.
    const EXEMPT: &[(&str, &[&str])] = &[("queues that consumers cannot empty", &["x-browse-only"])];

    #[test]
    fn each_setting_is_modelled_or_exempt() {
        let exempt = EXEMPT.iter().flat_map(|(_, names)| *names);
        let mut listed: Vec<_> = MODELLED.iter().chain(exempt).copied().collect();
        let mut rows: Vec<_> = SETTINGS.iter().map(|setting| setting.name).collect();
        listed.sort_unstable();
        rows.sort_unstable();
        assert_eq!(listed, rows, "teach the model a new setting, and add it to MODELLED");
    }
}
