//! Draws the plan of a seed. Each seed uses only a few settings and kinds of steps, because rare combinations are then
//! much more likely than in a plan that uses everything.
//!
//! - `topology`: the queues and the clients. `settings`: their arguments and policies.
//! - `openings`, `steps`: what happens to them. `clients`, `orders` and `faults` draw the single steps.

mod clients;
mod faults;
mod openings;
mod orders;
pub mod settings;
mod steps;
mod topology;

use crate::plan::Plan;
use fairlead_journal::backend::simulated::Random;
use fairlead_kernel::settings::Setting;
use strum::VariantArray;

fn pick<T: Clone>(random: &mut Random, items: &[T]) -> T {
    items[random.below(items.len() as u64) as usize].clone()
}

/// One of so many clients, queues or nodes. It is mostly the first, because most faults need several things in one place.
fn position(random: &mut Random, count: usize) -> usize {
    if random.below(5) < 3 { 0 } else { random.below(count as u64) as usize }
}

/// Some of the items, and at least one.
fn subset<T: Clone>(random: &mut Random, items: &[T]) -> Vec<T> {
    let mut chosen: Vec<T> = items.iter().filter(|_| random.one_in(3)).cloned().collect();
    chosen.push(pick(random, items));
    chosen
}

/// An area whose settings, clients and steps a plan uses together. Independent choices would hardly ever meet.
#[derive(Clone, Copy, PartialEq, VariantArray)]
enum Focus {
    Access,
    Administration,
    Bridges,
    DeadLetters,
    Deduplication,
    Delays,
    Disk,
    Failover,
    /// The queue for dead letters refuses them, so they wait in their source.
    FullTarget,
    /// Consumers settle their deliveries much later.
    Holding,
    LocalQueues,
    Memory,
    Mqtt,
    /// Other applications hold many connections, subscriptions or requests.
    Neighbours,
    /// The queue for dead letters returns them after its time to live.
    RetryLoop,
    Streams,
    Subscriptions,
    Transactions,
}

/// What the parts of a plan are drawn from.
struct Mix {
    focuses: Vec<Focus>,
    /// Those that were chosen, and not added because another needs them.
    chosen: Vec<Focus>,
    settings: Vec<&'static Setting>,
}

impl Mix {
    /// True in a plan with this focus, and in one of so many others.
    fn has(&self, focus: Focus, one_in: u64, random: &mut Random) -> bool {
        self.focuses.contains(&focus) || random.one_in(one_in)
    }
}

/// The plan of a seed.
pub fn plan(seed: u64) -> Plan {
    use Focus::*;
    let mut random = Random::new(seed);
    let mut all = [Focus::VARIANTS, &[Administration, Mqtt]].concat();
    // A plan without a cluster and without a shortage takes a seventh of the time.
    let is_light = random.one_in(3);
    all.retain(|it| !is_light || !matches!(it, Disk | Failover | LocalQueues | Memory | Neighbours));
    // Dead letters meet all other areas.
    let mut focuses = vec![pick(&mut random, &all), pick(&mut random, &all), DeadLetters];
    focuses.truncate(pick(&mut random, &[0, 1, 1, 2, 2, 2, 3]));
    let chosen = focuses.clone();
    let has_any = |these: [Focus; 2]| these.iter().any(|it| focuses.contains(it));
    if has_any([FullTarget, RetryLoop])
        || ((has_any([Access, LocalQueues]) || has_any([Bridges, Disk]) || focuses.contains(&Deduplication))
            && random.one_in(2))
    {
        focuses.push(DeadLetters);
    }
    let mut mix = Mix { focuses, chosen, settings: Vec::new() };
    mix.settings = settings::enable(&mix, &mut random);
    let is_often_cluster = [Access, Bridges, Disk, Holding, Mqtt, Streams, Subscriptions, Transactions]
        .iter()
        .any(|it| mix.focuses.contains(it));
    let is_cluster = mix.focuses.contains(&LocalQueues)
        || mix.has(Failover, if is_often_cluster { 3 } else { 8 }, &mut random);
    let nodes = if is_cluster && !is_light { 3 } else { 1 };
    let latency = (nodes > 1 && random.one_in(2)).then_some(20);
    let disk_latency = random.one_in(3).then(|| pick(&mut random, &[3, 8]));
    // These are the smallest limits that the manual supports, and filling larger ones would only take longer.
    let (memory_mib, volume_mib) = (if nodes == 1 { 64 } else { 128 }, pick(&mut random, &[128, 128, 135]));
    // Some limits have a fixed size, which only a larger broker can reach.
    let memory_mib = if mix.chosen == [Neighbours] && random.one_in(2) { 256 } else { memory_mib };
    let is_unequal = nodes > 1 && mix.focuses.contains(&Disk) && !random.one_in(3);
    let fullest = random.below(3) as usize;
    let roomy_nodes = (0..nodes).filter(|it| is_unequal && *it != fullest).collect();
    let (queues, clients, steps) = Default::default();
    let mut plan = Plan {
        seed,
        nodes,
        memory_mib,
        volume_mib,
        roomy_nodes,
        latency,
        disk_latency,
        bug: None,
        queues,
        clients,
        steps,
    };
    topology::draw(&mut plan, &mix, &mut random);
    let uses_default_exchange = random.one_in(3);
    let mut plan = steps::draw(plan, mix, random);
    if uses_default_exchange {
        settings::use_default_exchange(&mut plan);
    }
    plan
}
