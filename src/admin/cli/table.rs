//! Writes JSON objects as a table with aligned columns.

use serde_json::Value;

/// A cell that is wider than this does not widen its column. It may be a whole message.
const WIDEST: usize = 300;

/// Writes a line of column names, and one line for each row. The columns are dotted paths into the rows. A
/// missing, null or empty value becomes `-`, so that every line has the same number of fields.
pub fn render(columns: &[&str], rows: &[Value]) -> String {
    let head: Vec<String> = columns.iter().map(|column| column.to_uppercase()).collect();
    let cells = rows.iter().map(|row| columns.iter().map(|column| cell(row, column)).collect());
    let lines: Vec<Vec<String>> = std::iter::once(head).chain(cells).collect();
    let width = |column: usize| lines.iter().map(|line| line[column].chars().count()).max().unwrap_or(0);
    let widths: Vec<usize> = (0..columns.len()).map(|column| width(column).min(WIDEST)).collect();
    let mut text = String::new();
    for line in &lines {
        let padded = line.iter().zip(&widths).map(|(cell, &width)| format!("{cell:width$}"));
        text += padded.collect::<Vec<_>>().join("  ").trim_end();
        text.push('\n');
    }
    text
}

/// The value at a dotted path, or null.
pub fn field<'a>(row: &'a Value, path: &str) -> &'a Value {
    path.split('.').fold(row, |value, member| &value[member])
}

fn cell(row: &Value, column: &str) -> String {
    let text = match field(row, column) {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Object(members) if members.is_empty() => String::new(),
        other => other.to_string(),
    };
    // A name with a line break in it must not look like two rows.
    if text.is_empty() {
        "-".to_owned()
    } else {
        text.replace(|it: char| it.is_control() || crate::escape::is_invisible(it), "?")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn columns_are_aligned_and_every_field_has_something() {
        let rows = [
            json!({ "name": "näme", "queue": { "vhost": "/" }, "count": 12, "arguments": {} }),
            json!({ "name": "", "count": null, "arguments": { "x": 1 } }),
        ];
        let expect = "NAME  QUEUE.VHOST  COUNT  ARGUMENTS\n\
                      näme  /            12     -\n\
                      -     -            -      {\"x\":1}\n";
        assert_eq!(render(&["name", "queue.vhost", "count", "arguments"], &rows), expect);
    }

    #[test]
    fn a_name_cannot_forge_a_row() {
        assert_eq!(render(&["name"], &[json!({ "name": "a\nb" })]), "NAME\na?b\n");
    }
}
