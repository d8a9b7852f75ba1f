//! Parses each runner's report: the numbers of passed and skipped tests, and the names of failed tests.

use super::outcome::Outcome;

/// The number in front of `word` in `line`.
fn number_before(line: &str, word: &str) -> usize {
    let before = line.split(word).next().filter(|before| before.len() < line.len());
    before.and_then(|before| before.split_whitespace().last()?.parse().ok()).unwrap_or(0)
}

/// Parses `1.25s`.
fn seconds(word: &str) -> Option<f64> {
    word.strip_suffix('s')?.parse().ok()
}

/// `test NAME ... FAILED`, and `test result: ok. N passed; N failed; N ignored; ...` for each program.
pub fn cargo(text: &str) -> Outcome {
    let mut outcome = Outcome::default();
    let mut binary = "";
    for line in text.lines() {
        if let Some(running) = line.trim_start().strip_prefix("Running ") {
            // `unittests lib.rs (DIRECTORY/NAME-HASH)`
            binary = running.rsplit(['/', '-']).nth(1).unwrap_or(running);
        } else if line.starts_with("test result:") {
            outcome
                .times
                .extend(line.rsplit(' ').next().and_then(seconds).map(|time| (time, binary.to_owned())));
            binary = "documentation tests";
            outcome.passed += number_before(line, " passed");
            outcome.skipped += number_before(line, " ignored");
        } else if let Some(name) =
            line.strip_prefix("test ").and_then(|rest| rest.strip_suffix(" ... FAILED"))
        {
            outcome.failed.insert(name.to_owned());
        } else if line.starts_with("error: could not compile") {
            outcome.failed.insert(line.to_owned());
        }
    }
    outcome
}

/// What failed cases wrote: each program that has any writes it between `failures:` and its closing line, while programs
/// that run after it push it far from the end.
pub fn cargo_failures(text: &str) -> Vec<&str> {
    let mut within = false;
    let lines = text.lines().filter(|line| {
        within = (within || *line == "failures:") && !line.starts_with("test result:");
        within
    });
    lines.collect()
}

/// The tracebacks of a pytest run.
pub fn pytest_failures(text: &str) -> Vec<&str> {
    let lines =
        text.lines().skip_while(|line| !line.contains("= FAILURES =") && !line.contains("= ERRORS ="));
    lines.take_while(|line| !line.contains("= slowest ")).collect()
}

/// `FAILED FILE::NAME - why`, `ERROR FILE::NAME - why`, `1.25s call FILE::NAME`, and the closing line.
pub fn pytest(text: &str) -> Outcome {
    let mut outcome = Outcome::default();
    for line in text.lines() {
        let failed = line.strip_prefix("FAILED ").or_else(|| line.strip_prefix("ERROR "));
        let timed =
            line.split_once(' ').and_then(|(time, rest)| Some((seconds(time)?, rest.split_once(' ')?)));
        if let Some((time, (phase, name))) = timed {
            outcome.times.push((time, format!("{} ({phase})", name.trim())));
        } else if line.starts_with("measured: ") {
            outcome.measured.push(line.to_owned());
        } else if let Some(rest) = failed {
            // The id of a parameter may contain the separator too.
            let is_whole = |name: &&str| !name.contains('[') || name.ends_with(']');
            let name = rest.match_indices(" - ").map(|(at, _)| &rest[..at]).find(is_whole);
            let (name, error) = rest.split_at(name.unwrap_or(rest).len());
            outcome.failed.insert(name.trim().to_owned());
            outcome.errors.extend(error.strip_prefix(" - ").map(|error| (name.trim().into(), error.into())));
        } else if line.contains(" passed") && line.contains(" in ") {
            outcome.passed = number_before(line, " passed");
            outcome.skipped = number_before(line, " skipped");
        }
    }
    outcome
}

/// `not ok N - NAME` at any depth, and the closing `# pass N`.
pub fn tap(text: &str) -> Outcome {
    let mut outcome = Outcome::default();
    for line in text.lines() {
        let line = line.trim_start();
        if let Some((_, name)) = line.strip_prefix("not ok ").and_then(|rest| rest.split_once(" - ")) {
            outcome.failed.insert(name.to_owned());
        } else if let Some(count) = line.strip_prefix("# pass ") {
            outcome.passed = count.trim().parse().unwrap_or(0);
        } else if let Some(count) = line.strip_prefix("# skipped ") {
            outcome.skipped = count.trim().parse().unwrap_or(0);
        }
    }
    outcome
}

/// Cases of the suites of qpid-python 1.36: 233 of qpid_tests.broker_0_10, 182 of qpid.tests.messaging.
pub const QPID_CASES: usize = 415;
/// How many of them are in the class `TimeoutTests`.
pub const QPID_TIMEOUT_CASES: usize = 8;

/// `NAME ..... fail` names a case; a long name stands on two lines, the first of which ends in ` \\`. What a client
/// writes in between may break such a line, so the numbers are the sums of the closing lines. Where they are not those
/// of all cases, or a case was skipped because its runner found no broker, the suite has failed.
pub fn qpid(text: &str) -> Outcome {
    qpid_part(text, QPID_CASES)
}

/// [`qpid`] for a run that selects `expected` cases.
pub fn qpid_part(text: &str, expected: usize) -> Outcome {
    let mut outcome = qpid_cases(text);
    let totals: Vec<&str> = text.lines().filter_map(|line| line.strip_prefix("Totals: ")).collect();
    let number = |word: &str| totals.iter().map(|line| number_before(line, word)).sum::<usize>();
    let (cases, failed) = (number(" tests") - number(" ignored"), number(" failed"));
    (outcome.passed, outcome.skipped) = (number(" passed"), number(" skipped"));
    if cases != expected || outcome.passed + outcome.skipped + failed != expected {
        outcome.failed.insert(format!("its runner counts {cases} cases, expected {expected}"));
    }
    if outcome.skipped > 0 {
        outcome.failed.insert(format!("{} cases were skipped: there was no broker", outcome.skipped));
    }
    if outcome.failed.len() < failed {
        outcome.failed.insert(format!("{failed} cases failed, not all of which can be named"));
    }
    outcome
}

/// Each case by its line.
fn qpid_cases(text: &str) -> Outcome {
    let mut outcome = Outcome::default();
    let mut prefix = "";
    for line in text.lines() {
        if let Some(first) = line.strip_suffix(" \\") {
            prefix = first;
            continue;
        }
        let before = std::mem::take(&mut prefix);
        let Some((name, word)) = line
            .trim_start()
            .split_once(" .")
            .map(|(name, rest)| (name, rest.trim_start_matches(['.', ' '])))
        else {
            continue;
        };
        match word {
            "pass" => outcome.passed += 1,
            "skip" => outcome.skipped += 1,
            "fail" => {
                outcome.failed.insert(format!("{before}{name}"));
            }
            _ => {}
        }
    }
    outcome
}

/// `--- PASS: NAME (time)`, and likewise FAIL and SKIP, at any depth.
pub fn go(text: &str) -> Outcome {
    let mut outcome = Outcome::default();
    for line in text.lines() {
        let Some(rest) = line.trim_start().strip_prefix("--- ") else { continue };
        let Some((word, name)) = rest.split_once(": ") else { continue };
        match word {
            "PASS" => outcome.passed += 1,
            "SKIP" => outcome.skipped += 1,
            _ => {
                outcome.failed.insert(name.split(' ').next().unwrap_or(name).to_owned());
            }
        }
    }
    outcome
}

/// `N seeds, 0 failed: ...`, or `seed N fails: why`. All seeds together count as one test.
pub fn simulation(text: &str) -> Outcome {
    let passed = text.lines().filter(|line| line.contains(", 0 failed")).count();
    let failed = text.lines().filter_map(|line| Some(line.split_once(" fails: ")?.0.to_owned())).collect();
    Outcome { passed, failed, ..Outcome::default() }
}

/// `fuzz TARGET: Done N runs ...` for each target that found no bug.
pub fn fuzz(text: &str) -> Outcome {
    Outcome { passed: text.lines().filter(|line| line.contains(": Done ")).count(), ..Outcome::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(read: fn(&str) -> Outcome, text: &str, passed: usize, failed: &[&str], skipped: usize) {
        let outcome = read(text);
        let names: Vec<&str> = outcome.failed.iter().map(String::as_str).collect();
        assert_eq!((outcome.passed, &names[..], outcome.skipped), (passed, failed, skipped));
    }

    #[test]
    fn each_runner_is_read() {
        let text = "test a::b ... ok\ntest a::c ... FAILED\n\
                     test result: FAILED. 5 passed; 1 failed; 2 ignored; 0 measured; 0 filtered out\n\
                     test result: ok. 3 passed; 0 failed; 0 ignored; 0 measured; 0 filtered out\n";
        check(cargo, text, 8, &["a::c"], 2);
        let text = "test a ... FAILED\nfailures:\n\n---- a stdout ----\nwhy\ntest result: FAILED.\nrunning 0 tests\n";
        assert_eq!(cargo_failures(text), ["failures:", "", "---- a stdout ----", "why"]);
        let text = "FAILED test_x.py::test_y[1 - a] - assert 1\n1 failed, 7 passed, 3 skipped in 2.1s\n";
        check(pytest, text, 7, &["test_x.py::test_y[1 - a]"], 3);
        assert_eq!(pytest(text).errors["test_x.py::test_y[1 - a]"], "assert 1");
        let text = "    not ok 2 - inner\nok 1 - outer\n# pass 4\n# skipped 1\n";
        check(tap, text, 4, &["inner"], 1);
        let cases = "qpid.a.B.test_c ....... pass\nqpid.a.B.test_one_dot . pass\nqpid.a.B. \\\n    test_long .... fail\n  Error: x\n";
        check(qpid_cases, cases, 2, &["qpid.a.B.test_long"], 0);
        let totals =
            |text: &str| format!("{cases}qpid.a.B.test_d ..... what a client wrote\npass\nTotals: {text}\n");
        let all = totals("415 tests, 414 passed, 0 skipped, 0 ignored, 1 failed");
        check(qpid, &all, 414, &["qpid.a.B.test_long"], 0);
        let unnamed = totals("415 tests, 413 passed, 0 skipped, 0 ignored, 2 failed");
        let named = ["2 cases failed, not all of which can be named", "qpid.a.B.test_long"];
        check(qpid, &unnamed, 413, &named, 0);
        let few = totals("400 tests, 399 passed, 0 skipped, 0 ignored, 1 failed");
        check(qpid, &few, 399, &["its runner counts 400 cases, expected 415", "qpid.a.B.test_long"], 0);
        let no_broker = "Totals: 415 tests, 0 passed, 415 skipped, 0 ignored, 0 failed\n";
        check(qpid, no_broker, 0, &["415 cases were skipped: there was no broker"], 415);
        let two_runs = "Totals: 414 tests, 414 passed, 0 failed\nTotals: 1 tests, 1 passed, 0 failed\n";
        check(qpid, two_runs, 415, &[], 0);
        check(qpid, "Traceback", 0, &["its runner counts 0 cases, expected 415"], 0);
        let text = "--- PASS: TestA (0.00s)\n    --- FAIL: TestB/c (0.1s)\n--- SKIP: TestD (0.0s)\n";
        check(go, text, 1, &["TestB/c"], 1);
        check(simulation, "200 seeds of clusters, 0 failed: Counts\n", 1, &[], 0);
        check(simulation, "seed 7 fails: kept\n", 0, &["seed 7"], 0);
    }

    #[test]
    fn times_are_read() {
        let text = "  Running unittests lib.rs (target/debug/build/fairlead-sim/0a1b/out/fairlead_sim-0a1b)\ntest result: ok. 1 passed; finished in 2.50s\n";
        assert_eq!(cargo(text).times, [(2.5, "fairlead_sim".to_owned())]);
        assert_eq!(
            pytest("1.25s setup    a.py::b[c d]\n").times,
            [(1.25, "a.py::b[c d] (setup)".to_owned())]
        );
    }
}
