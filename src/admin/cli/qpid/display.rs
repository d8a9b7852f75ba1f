//! Writes tables as qpidtoollibs does.

use super::objects::is_true;
use super::python;
use fairlead_kernel::Value;

/// The number of blanks between two columns.
const SPACING: usize = 2;

/// The longest line under the column heads.
const RULE_MAX: usize = 255;

/// The format of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// The value itself.
    Plain,
    /// A short number: 1.23k, 45.6m
    Kilo,
    /// Y or N.
    YesNo,
    /// Y or nothing.
    Yes,
    /// Nanoseconds as days, hours, minutes, seconds.
    Duration,
    /// A number with commas: 1,234,567
    Commas,
}

/// A column: its head and its format.
pub type Column = (&'static str, Format);

/// Writes a table with its title. Without rows there is only the title.
pub fn table(title: &str, columns: &[(&str, Format)], rows: &[Vec<Value>]) -> Vec<String> {
    let mut lines = vec![title.to_owned()];
    if rows.is_empty() {
        return lines;
    }
    let cells: Vec<Vec<String>> = rows
        .iter()
        .map(|row| row.iter().zip(columns).map(|(value, (_, format))| cell(value, *format)).collect())
        .collect();
    let length = |text: &str| text.chars().count();
    let widths: Vec<usize> = columns
        .iter()
        .enumerate()
        .map(|(at, (head, _))| {
            let cells = cells.iter().filter_map(|row| row.get(at)).map(|text| length(text));
            cells.chain([length(head)]).max().unwrap_or(0) + SPACING
        })
        .collect();
    let heads = columns.iter().map(|(head, _)| *head);
    lines.push(line(heads, &widths));
    let rule: String = widths.iter().map(|width| "=".repeat(*width)).collect();
    lines.push(format!("  {rule}").chars().take(RULE_MAX).collect());
    lines.extend(cells.iter().map(|row| line(row.iter().map(|text| &**text), &widths)));
    lines
}

/// Writes a line. All columns but the last are padded.
fn line<'a>(cells: impl Iterator<Item = &'a str>, widths: &[usize]) -> String {
    let mut line = String::from("  ");
    for (at, (text, width)) in cells.zip(widths).enumerate() {
        if at + 1 == widths.len() {
            line.push_str(text);
        } else {
            line.push_str(&format!("{text:<width$}"));
        }
    }
    line
}

fn cell(value: &Value, format: Format) -> String {
    if *value == Value::Void {
        return String::new();
    }
    let plain = || String::from_utf8_lossy(&python::text(value)).into_owned();
    match format {
        Format::Plain => plain(),
        Format::Kilo => value.as_integer().map_or_else(|| "?".to_owned(), kilo),
        Format::YesNo => if is_true(value) { "Y" } else { "N" }.to_owned(),
        Format::Yes => if is_true(value) { "Y" } else { "" }.to_owned(),
        Format::Duration => value.as_integer().map_or_else(|| "?".to_owned(), duration),
        Format::Commas => commas(&plain()),
    }
}

fn kilo(mut number: i64) -> String {
    if number < 1000 {
        return format!("{number:>4}");
    }
    for unit in ["k", "m"] {
        if number < 1_000_000 {
            return with_unit(number, unit);
        }
        number /= 1000;
    }
    with_unit(number, "g")
}

/// Writes a number of thousands, with three digits if it is below one hundred.
fn with_unit(number: i64, unit: &str) -> String {
    let thousands = number as f64 / 1000.0;
    if thousands < 10.0 {
        format!("{thousands:.2}{unit}")
    } else if thousands < 100.0 {
        format!("{thousands:.1}{unit}")
    } else {
        format!("{:>4}{unit}", number / 1000)
    }
}

fn duration(nanoseconds: i64) -> String {
    let seconds = nanoseconds.max(0) / 1_000_000_000;
    let (minutes, hours, days) = (seconds / 60, seconds / 3600, seconds / 86_400);
    let mut shown = String::new();
    if days > 0 {
        shown.push_str(&format!("{days}d "));
    }
    if hours > 0 {
        shown.push_str(&format!("{}h ", hours % 24));
    }
    if minutes > 0 {
        shown.push_str(&format!("{}m ", minutes % 60));
    }
    shown.push_str(&format!("{}s", seconds % 60));
    shown
}

fn commas(text: &str) -> String {
    let characters: Vec<char> = text.chars().collect();
    let groups: Vec<String> = characters.rchunks(3).rev().map(|group| group.iter().collect()).collect();
    groups.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_are_written_as_qpid_stat_writes_them() {
        let check = |number: i64, format, expected: &str| {
            assert_eq!(cell(&Value::Int64(number), format), expected, "{number} as {format:?}");
        };
        for (number, expected) in [
            (0, "   0"),
            (999, " 999"),
            (1000, "1.00k"),
            (9_999, "10.00k"),
            (12_345, "12.3k"),
            (123_456, " 123k"),
            (1_234_567, "1.23m"),
            (999_999_999, " 999m"),
            (1_234_567_890, "1.23g"),
        ] {
            check(number, Format::Kilo, expected);
        }
        check(1_234_567, Format::Commas, "1,234,567");
        check(59_000_000_000, Format::Duration, "59s");
        check(3_600_000_000_000, Format::Duration, "1h 0m 0s");
        check(90_061_000_000_000, Format::Duration, "1d 1h 1m 1s");
        check(1, Format::YesNo, "Y");
        check(0, Format::Yes, "");
        assert_eq!(cell(&Value::Void, Format::Kilo), "");
    }

    #[test]
    fn columns_are_as_wide_as_they_must_be() {
        let row = |name: &str, number| vec![Value::Text(name.to_owned()), Value::Int64(number)];
        let columns = [("queue", Format::Plain), ("msg", Format::Kilo)];
        let rows = [row("a-long-name", 5), row("q", 1000)];
        assert_eq!(
            table("Queues", &columns, &rows),
            [
                "Queues",
                "  queue        msg",
                "  ====================",
                "  a-long-name     5",
                "  q            1.00k"
            ]
        );
        assert_eq!(table("Queues", &columns, &[]), ["Queues"]);
    }
}
