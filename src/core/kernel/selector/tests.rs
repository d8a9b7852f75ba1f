//! Selectors: the language of JMS 1.1, section 3.8.1, truth tables, limits, and random conditions against a
//! model.

use super::like::Pattern;
use super::{COMPARISONS_MOST, DEPTH_MOST, Operand, Properties, Selector, TEXT_MOST};
use proptest::prelude::*;
use std::borrow::Cow;

/// The properties of a message: `i` and `j` are whole numbers, `x` is another number, `t` is text, `b` is
/// true, `u` is missing.
struct Sample;

impl Properties for Sample {
    fn effort(&self) -> usize {
        1
    }

    fn property(&self, name: &str) -> Option<Operand<'_>> {
        match name {
            "i" => Some(Operand::Exact(5)),
            "j" => Some(Operand::Exact(-3)),
            "x" => Some(Operand::Approximate(2.5)),
            "t" | "a.b$_c" | "größe" => Some(Operand::Text(Cow::Borrowed("12_3% it's"))),
            "b" => Some(Operand::Boolean(true)),
            _ => None,
        }
    }
}

/// The same properties, but each look-up costs much.
struct Slow;

impl Properties for Slow {
    fn property(&self, name: &str) -> Option<Operand<'_>> {
        Sample.property(name)
    }

    fn effort(&self) -> usize {
        COMPARISONS_MOST / 100
    }
}

fn selected(text: &str) -> bool {
    let parsed = Selector::parse(text).unwrap_or_else(|error| panic!("{text}: {error}"));
    parsed.expect("it is not empty").selects(&Sample, &mut 0)
}

#[test]
fn these_conditions_are_true() {
    let all = [
        "i = 5",
        "i <> 6",
        "i < 5.5",
        "i >= 5",
        "i <= 5L",
        "5 = i",
        "i > -7",
        "+i = 5",
        "-j = 3",
        "- -i = 5",
        "i = 0x5",
        "i = 05",
        "x = 2.5",
        "x = 25e-1",
        "x < 3",
        "x = 2.5f",
        "i = 5.",
        "x > .5",
        "x = +2.5D",
        "i + j = 2",
        "i - j * 2 = 11",
        "(i - j) * 2 = 16",
        "i / 2 = 2",
        "i / 2.0 = x",
        "i * x > 12",
        "1 - 2 - 3 = -4",
        "t = '12_3% it''s'",
        "t <> 'x'",
        "b",
        "b = TRUE",
        "b <> false",
        "NOT b = FALSE",
        "not NOT b",
        "t LIKE '12%'",
        "t like '12__%it%'",
        "t LIKE '12\\_3\\%%' ESCAPE '\\'",
        "t NOT LIKE '13%'",
        "t LIKE '%'",
        "i BETWEEN 5 AND 5",
        "i between j and 9",
        "i NOT BETWEEN 6 AND 9",
        "x BETWEEN 2 AND 3",
        "t IN ('x', '12_3% it''s')",
        "t NOT IN ('x')",
        "i IN (1, 5)",
        "j IN (-3)",
        "u IS NULL",
        "i IS NOT NULL",
        "t Is Not Null",
        "u = 1 OR b",
        "b OR u = 1",
        "NOT (u = 1 AND i = 6)",
        "a.b$_c = t",
        "größe = t",
        "i=5 AND(j=-3)OR(u=1)",
        "TRUE",
        "i = 6 OR i = 7 OR i = 5",
        "NOT i = 6 AND b",
        "-9223372036854775808 < i",
        "b = (i = 5)",
    ];
    for text in all {
        assert!(selected(text), "{text}");
    }
}

#[test]
fn these_conditions_are_false_or_unknown() {
    let all = [
        "i = 6",
        "i <> 5",
        "i = '5'",
        "i <> '5'",
        "t = 5",
        "t > 'a'",
        "t < 'z'",
        "b > FALSE",
        "b = 1",
        "b <> 1",
        // Unknown conditions, and what depends on them.
        "u = 1",
        "NOT u = 1",
        "u <> 1",
        "u",
        "NOT u",
        "u = 1 AND b",
        "u = 1 OR u = 2",
        "NOT (u = 1 OR i = 6)",
        "u LIKE '%'",
        "u NOT LIKE '%'",
        "u IN (1)",
        "u NOT IN (1)",
        "u BETWEEN 1 AND 2",
        "i BETWEEN u AND 9",
        "i NOT IN (u)",
        "i LIKE '5'",
        "NOT i LIKE '5'",
        "u + 1 = 1",
        "-t = 1",
        "-b = 1",
        // Calculations with values that are not numbers.
        "i / 0 = 1",
        "NOT i / 0 = 1",
        "9223372036854775807 + i > 0",
        "t + 1 = 2",
        "i",
        "'true'",
        "NULLS",
        "t LIKE '12_3%' ESCAPE '_'",
        "t LIKE '12'",
        "t IN ('12')",
        "i NOT BETWEEN 5 AND 5",
        "FALSE",
        "i IS NULL",
        // `BETWEEN` with values of different types.
        "i BETWEEN 'a' AND 'z'",
    ];
    for text in all {
        assert!(!selected(text), "{text}");
    }
    // See JMS 1.1, 3.8.1.2: a division of approximate numbers by zero is infinite.
    assert!(selected("i / 0.0 > 1"));
}

#[test]
fn errors_name_their_place() {
    let all = [
        ("i =", "character 4: expected a name or a value"),
        ("i = 5 6", "character 7: expected AND, OR or the end"),
        ("(i = 5", "character 7: expected an operator or )"),
        ("i = 'x", "character 5: expected a closing quote for this string"),
        ("i = 5x", "character 5: expected a number here, followed by a space or an operator"),
        ("i = 9223372036854775808", "character 5: expected a 64-bit integer"),
        ("i = 99999999999999999999", "character 5: expected a 64-bit integer here"),
        ("i = 08", "character 5: expected a 64-bit integer here"),
        ("i = 1e999", "character 5: expected a number here"),
        ("i == 5", "character 4: expected a name or a value"),
        ("i ! 5", "character 3: expected a name, a value or an operator, not '!'"),
        ("größe # 5", "character 7: expected a name, a value or an operator, not '#'"),
        ("i IS 5", "character 6: expected NULL"),
        ("i NOT 5", "character 7: expected BETWEEN, IN or LIKE"),
        ("i BETWEEN 1 OR 2", "character 13: expected AND"),
        ("i IN 1", "character 6: expected ("),
        ("i IN ()", "character 7: expected a name or a value"),
        ("i IN (1 2)", "character 9: expected a comma or )"),
        ("t LIKE u", "character 8: expected a pattern between quotes"),
        ("t LIKE 'x' ESCAPE 'ab'", "character 19: expected one character between quotes"),
        ("t LIKE 'x' ESCAPE ''", "character 19: expected one character between quotes"),
        (
            "t LIKE 'x!' ESCAPE '!'",
            "character 8: expected a pattern with a character after each escape character",
        ),
        ("AND", "character 1: expected a name or a value"),
        ("i = 5 AND", "character 10: expected a name or a value"),
    ];
    for (text, fault) in all {
        let told = Selector::parse(text).expect_err(text).to_string();
        assert_eq!(told, format!("selector, {fault}"), "{text}");
    }
}

#[test]
fn an_empty_selector_selects_everything_and_long_or_deep_ones_are_refused() {
    assert_eq!(Selector::parse(" \t\n"), Ok(None));
    let deep = |depth: usize| format!("{}b{}", "(".repeat(depth), ")".repeat(depth));
    assert!(selected(&deep(DEPTH_MOST)));
    assert!(Selector::parse(&deep(DEPTH_MOST + 1)).is_err());
    for deep in ["NOT ".repeat(TEXT_MOST / 5) + "b", "- + ".repeat(TEXT_MOST / 5) + "i = 1"] {
        assert!(Selector::parse(&deep).is_err());
    }
    // A long row of conditions is not deep.
    assert!(selected(&vec!["b"; TEXT_MOST / 6].join(" AND ")));
    assert!(Selector::parse(&" ".repeat(TEXT_MOST + 1)).is_err());
}

#[test]
fn a_pattern_that_takes_too_long_gives_up() {
    let pattern = Pattern::new(&format!("%{}b", "a".repeat(2000)), None).expect("nothing is escaped");
    let mut budget = COMPARISONS_MOST;
    assert!(!pattern.matches(&"a".repeat(60_000), &mut budget));
    assert_eq!(budget, 0);
}

#[test]
fn a_selector_that_takes_too_long_selects_nothing() {
    let selector = Selector::parse(&("t NOT LIKE '9%' AND ".repeat(300) + "b")).expect("it is a selector");
    let selector = selector.expect("it is not empty");
    let mut spent = 0;
    assert!(selector.selects(&Sample, &mut spent));
    assert!((300..COMPARISONS_MOST).contains(&spent), "{spent}");
    spent = 0;
    assert!(!selector.selects(&Slow, &mut spent));
    assert_eq!(spent, COMPARISONS_MOST);
}

/// The definition of `LIKE`, written as simply as possible.
fn like(pattern: &[char], text: &[char]) -> bool {
    match (pattern.split_first(), text.split_first()) {
        (None, rest) => rest.is_none(),
        (Some(('%', pattern)), _) => (0..=text.len()).any(|skipped| like(pattern, &text[skipped..])),
        (Some(('_', pattern)), Some((_, text))) => like(pattern, text),
        (Some((wanted, pattern)), Some((found, text))) => wanted == found && like(pattern, text),
        (Some(_), None) => false,
    }
}

/// A condition and its value.
#[derive(Clone, Debug)]
struct Case(String, Option<bool>);

fn atoms() -> impl Strategy<Value = Case> {
    prop_oneof![
        Just(Case("b".to_owned(), Some(true))),
        Just(Case("i = 6".to_owned(), Some(false))),
        Just(Case("u = 1".to_owned(), None)),
        Just(Case("i > j".to_owned(), Some(true))),
        Just(Case("t IN ('a', u)".to_owned(), None)),
        Just(Case("t NOT LIKE '12%'".to_owned(), Some(false))),
        Just(Case("u IS NULL".to_owned(), Some(true))),
    ]
}

fn conditions() -> impl Strategy<Value = Case> {
    atoms().prop_recursive(5, 40, 2, |inner| {
        prop_oneof![
            inner
                .clone()
                .prop_map(|Case(text, value)| Case(format!("NOT ({text})"), value.map(|value| !value))),
            (inner.clone(), inner.clone()).prop_map(|(left, right)| {
                let value = match (left.1, right.1) {
                    (Some(false), _) | (_, Some(false)) => Some(false),
                    (Some(true), Some(true)) => Some(true),
                    _ => None,
                };
                Case(format!("({}) AND ({})", left.0, right.0), value)
            }),
            (inner.clone(), inner).prop_map(|(left, right)| {
                let value = match (left.1, right.1) {
                    (Some(true), _) | (_, Some(true)) => Some(true),
                    (Some(false), Some(false)) => Some(false),
                    _ => None,
                };
                Case(format!("({}) OR ({})", left.0, right.0), value)
            }),
        ]
    })
}

proptest! {
    #[test]
    fn conditions_come_to_what_three_valued_logic_says(Case(text, value) in conditions()) {
        prop_assert_eq!(selected(&text), value == Some(true), "{}", &text);
        prop_assert_eq!(selected(&format!("NOT ({text})")), value == Some(false), "{}", &text);
        prop_assert_eq!(selected(&format!("({text}) IS NULL")), value.is_none(), "{}", &text);
    }

    #[test]
    fn a_pattern_means_what_its_words_say(pattern in "[ab%_]{0,8}", text in "[ab]{0,8}") {
        let (pieces, letters): (Vec<char>, Vec<char>) = (pattern.chars().collect(), text.chars().collect());
        let compiled = Pattern::new(&pattern, None).expect("nothing is escaped");
        prop_assert_eq!(compiled.matches(&text, &mut 1000), like(&pieces, &letters), "{} LIKE {}", text, pattern);
    }

    #[test]
    fn any_text_is_read_or_refused(text in "[ijtu'()=<>+*/,.\\-0-9eE ]{0,40}|(AND|OR|NOT|IN|IS|NULL|LIKE|BETWEEN|ESCAPE|'a'|1|i|\\(|\\)|,|=|-| ){0,30}|\\PC{0,40}") {
        if let Ok(Some(selector)) = Selector::parse(&text) {
            let _ = selector.selects(&Sample, &mut 0);
            prop_assert_eq!(selector.text(), text);
        }
    }
}
