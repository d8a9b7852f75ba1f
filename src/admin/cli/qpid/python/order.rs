//! Computes the order of a Python 2 dictionary.

/// Returns the positions of `keys` in the order of a dictionary into which they are inserted one by one. A
/// key that is inserted again keeps its first place, but its position is the last one.
pub fn order(keys: &[&str]) -> Vec<usize> {
    let mut table: Vec<Option<(u64, usize)>> = vec![None; 8];
    let mut used = 0;
    for (at, key) in keys.iter().enumerate() {
        let hash = hash(key);
        let slot = slot_for(&table, hash, |other| keys[other] == *key);
        let is_new = table[slot].is_none();
        table[slot] = Some((hash, at));
        used += usize::from(is_new);
        // As in Objects/dictobject.c of CPython 2.7: the table grows when it is two thirds full, to four
        // times its size.
        if is_new && used * 3 >= table.len() * 2 {
            let least = if used > 50_000 { used * 2 } else { used * 4 };
            let mut larger = vec![None; (least + 1).next_power_of_two().max(8)];
            for (hash, at) in table.into_iter().flatten() {
                let slot = slot_for(&larger, hash, |_| false);
                larger[slot] = Some((hash, at));
            }
            table = larger;
        }
    }
    table.into_iter().flatten().map(|(_, at)| at).collect()
}

/// Finds a slot with the open addressing of CPython 2.7.
fn slot_for(table: &[Option<(u64, usize)>], hash: u64, same: impl Fn(usize) -> bool) -> usize {
    let mask = table.len() as u64 - 1;
    let (mut probe, mut perturb) = (hash, hash);
    loop {
        let slot = (probe & mask) as usize;
        match table[slot] {
            Some((other, at)) if other != hash || !same(at) => {}
            _ => return slot,
        }
        probe = probe.wrapping_mul(5).wrapping_add(perturb).wrapping_add(1);
        perturb >>= 5;
    }
}

/// `hash(key)` of CPython 2.7 on 64 bits, without randomization. `str` and `unicode` have the same hash if
/// they are ASCII.
fn hash(key: &str) -> u64 {
    let mut units = key.chars().map(u64::from);
    let Some(first) = units.next() else { return 0 };
    let mut hash = first << 7;
    hash = 1_000_003u64.wrapping_mul(hash) ^ first;
    for unit in units {
        hash = 1_000_003u64.wrapping_mul(hash) ^ unit;
    }
    hash ^= key.chars().count() as u64;
    if hash == u64::MAX { u64::MAX - 1 } else { hash }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected orders were printed by CPython 2.7.18.
    const ORDERS: [(&[&str], &[&str]); 4] = [
        (&["exclusive", "sn", "n"], &["exclusive", "sn", "n"]),
        (&["qpid.subject", "e", "d", "k", "o"], &["k", "qpid.subject", "e", "d", "o"]),
        (&["autoDelete", "name", "o", "b", "k", "fanout"], &["b", "name", "autoDelete", "k", "o", "fanout"]),
        (
            &[
                "name",
                "qpid.max_size",
                "c",
                "d",
                "qpid.max_count",
                "ts",
                "sn",
                "a",
                "fanout",
                "headers",
                "i",
                "o",
                "topic",
                "autoDelete",
                "h",
                "e",
                "durable",
                "arguments",
                "x-match",
                "x-amqp-0-10.routing-key",
                "b",
                "g",
                "spout-id",
                "n",
                "l",
            ],
            &[
                "topic",
                "fanout",
                "n",
                "qpid.max_count",
                "autoDelete",
                "durable",
                "ts",
                "arguments",
                "spout-id",
                "qpid.max_size",
                "x-amqp-0-10.routing-key",
                "d",
                "a",
                "c",
                "b",
                "e",
                "name",
                "g",
                "i",
                "h",
                "l",
                "o",
                "x-match",
                "headers",
                "sn",
            ],
        ),
    ];

    #[test]
    fn dictionaries_have_the_order_of_python_2() {
        for (put, expected) in ORDERS {
            let order: Vec<&str> = order(put).into_iter().map(|at| put[at]).collect();
            assert_eq!(order, expected);
        }
        assert_eq!(order(&["a", "b", "a"]), [2, 1], "the last value of a key");
    }
}
