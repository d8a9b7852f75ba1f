//! What a request asks of a list, in the words of RabbitMQ's clients: a page, an order, columns and samples.
//!
//! Without `page` the answer is the whole list, and `name` is ignored. RabbitMQ does the same.

use crate::answers::{Answer, Fault};
use crate::lists::object::{Columns, Object, Output};
use crate::lists::order::sorted;
use crate::lists::rates::Ranges;
use fairlead_kernel::pattern::{Pattern, TooManySteps};
use serde::Deserialize;
use serde_json::Value;

/// The usual number of objects on a page.
const PAGE_SIZE: usize = 100;
/// The largest number of objects on a page.
const PAGE_SIZE_MAX: usize = 500;
/// The largest size of a client's regular expression once it is compiled, in bytes.
const PATTERN_BYTES: usize = 1 << 20;

/// The parameters of a request that reads.
#[derive(Debug, Default, Deserialize)]
pub(crate) struct Paging {
    page: Option<String>,
    page_size: Option<String>,
    name: Option<String>,
    use_regex: Option<String>,
    sort: Option<String>,
    sort_reverse: Option<String>,
    columns: Option<String>,
    disable_stats: Option<String>,
    enable_queue_totals: Option<String>,
    lengths_age: Option<String>,
    lengths_incr: Option<String>,
    msg_rates_age: Option<String>,
    msg_rates_incr: Option<String>,
    data_rates_age: Option<String>,
    data_rates_incr: Option<String>,
    node_stats_age: Option<String>,
    node_stats_incr: Option<String>,
}

/// Which figures of queues an answer has.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Statistics {
    Nothing,
    Lengths,
    All,
}

/// The filter for names.
enum Wanted {
    /// The name must contain this text. Upper and lower case are the same.
    Text(String),
    /// The name must contain a match of this pattern.
    Pattern(Pattern),
}

impl Wanted {
    fn takes(&self, name: &str) -> Result<bool, TooManySteps> {
        match self {
            Wanted::Text(text) => Ok(name.to_lowercase().contains(text.as_str())),
            Wanted::Pattern(pattern) => pattern.is_found_in(name),
        }
    }
}

impl Paging {
    /// Answers with all objects, or with the page that was asked for. `name` gives the name that the filter
    /// looks at.
    pub(crate) fn answer<T>(
        &self,
        objects: &[T],
        name: impl Fn(&T) -> &str,
        shape: impl Fn(&T) -> Value,
    ) -> Answer {
        self.list(objects, name, |one, object| object.members(&shape(one)))
    }

    /// Like [`Paging::answer`], for objects that are written member by member.
    pub(crate) fn list<T>(
        &self,
        objects: &[T],
        name: impl Fn(&T) -> &str,
        write: impl Fn(&T, &mut Object<'_>),
    ) -> Answer {
        self.list_by_index(objects.len(), &|index| name(&objects[index]), &|index, object| {
            write(&objects[index], object)
        })
    }

    /// This is not generic, so that the program has it once and not for each kind of object.
    fn list_by_index<'a>(
        &self,
        total: usize,
        name: &dyn Fn(usize) -> &'a str,
        write: &dyn Fn(usize, &mut Object<'_>),
    ) -> Answer {
        let (columns, ranges) = (self.columns()?, self.ranges()?);
        let mut items = self.filtered(total, name)?;
        let page = self.page(items.len())?;
        if let Some(column) = self.sort.as_deref().filter(|column| !column.is_empty()) {
            items = sorted(items, column, ranges, write)?;
        }
        if flag("sort_reverse", &self.sort_reverse)? {
            items.reverse();
        }
        let mut output = Output::new(ranges);
        if let Some((page, size)) = page {
            let filtered = items.len();
            items = items.into_iter().skip((page - 1) * size).take(size).collect();
            let (count, pages) = (items.len(), filtered.div_ceil(size));
            let counts = format!(r#""filtered_count":{filtered},"item_count":{count},"total_count":{total}"#);
            let head =
                format!(r#"{{{counts},"page":{page},"page_count":{pages},"page_size":{size},"items":"#);
            output.bytes.extend(head.bytes());
        }
        output.bytes.push(b'[');
        for item in items {
            output.item(&columns, |object| write(item, object))?;
        }
        output.bytes.push(b']');
        output.bytes.extend(page.map(|_| b'}'));
        output.answer()
    }

    /// Answers with one object, with the columns and samples that were asked for.
    pub(crate) fn one(&self, write: impl FnOnce(&mut Object<'_>)) -> Answer {
        let mut output = Output::new(self.ranges()?);
        output.item(&self.columns()?, write)?;
        output.answer()
    }

    /// Which figures of queues are wanted.
    pub(crate) fn statistics(&self) -> Result<Statistics, Fault> {
        let lengths = flag("enable_queue_totals", &self.enable_queue_totals)?;
        Ok(match flag("disable_stats", &self.disable_stats)? {
            false => Statistics::All,
            true if lengths => Statistics::Lengths,
            true => Statistics::Nothing,
        })
    }

    fn columns(&self) -> Result<Columns, Fault> {
        Columns::parse(self.columns.as_deref().unwrap_or_default())
    }

    fn ranges(&self) -> Result<Ranges, Fault> {
        Ok([
            range("lengths", &self.lengths_age, &self.lengths_incr)?,
            range("msg_rates", &self.msg_rates_age, &self.msg_rates_incr)?,
            range("data_rates", &self.data_rates_age, &self.data_rates_incr)?,
            range("node_stats", &self.node_stats_age, &self.node_stats_incr)?,
        ])
    }

    /// The number and the size of the page, if one of a list with so many items is asked for.
    fn page(&self, items: usize) -> Result<Option<(usize, usize)>, Fault> {
        let Some(page) = &self.page else { return Ok(None) };
        let page = number("page", page, usize::MAX)?;
        let size = self.page_size.as_ref().map(|size| number("page_size", size, PAGE_SIZE_MAX));
        let size = size.transpose()?.unwrap_or(PAGE_SIZE);
        let pages = items.div_ceil(size);
        if page > pages.max(1) {
            return Err(Fault::NoPage { pages, size, page });
        }
        Ok(Some((page, size)))
    }

    fn filtered<'a>(&self, total: usize, name: &dyn Fn(usize) -> &'a str) -> Result<Vec<usize>, Fault> {
        let wanted = if self.page.is_some() { self.wanted()? } else { None };
        let mut filtered = Vec::new();
        for index in 0..total {
            let fits = wanted.as_ref().map_or(Ok(true), |wanted| wanted.takes(name(index)));
            if fits.map_err(|error| Fault::Paging(format!("{error} {:?}", name(index))))? {
                filtered.push(index);
            }
        }
        Ok(filtered)
    }

    fn wanted(&self) -> Result<Option<Wanted>, Fault> {
        let Some(name) = self.name.as_deref().filter(|name| !name.is_empty()) else { return Ok(None) };
        if self.use_regex.as_deref() != Some("true") {
            return Ok(Some(Wanted::Text(name.to_lowercase())));
        }
        match Pattern::new(name, PATTERN_BYTES, true) {
            Ok(pattern) => Ok(Some(Wanted::Pattern(pattern))),
            Err(reason) => {
                Err(Fault::Paging(format!("name is no regular expression that can be used: {reason}")))
            }
        }
    }
}

fn number(name: &str, text: &str, most: usize) -> Result<usize, Fault> {
    text.parse().ok().filter(|number| (1..=most).contains(number)).ok_or_else(|| {
        let expected = match most {
            usize::MAX => "a whole number from 1 on".to_owned(),
            most => format!("a whole number from 1 to {most}"),
        };
        Fault::Paging(format!("{name} is {text:?}, expected {expected}"))
    })
}

fn flag(name: &str, text: &Option<String>) -> Result<bool, Fault> {
    match text.as_deref().unwrap_or_default() {
        text if text.eq_ignore_ascii_case("true") => Ok(true),
        text if text.eq_ignore_ascii_case("false") || text.is_empty() => Ok(false),
        text => Err(Fault::Address(format!("{name} is {text:?}, expected true or false"))),
    }
}

/// Reads `KIND_age` and `KIND_incr`. Samples come only if both are there.
fn range(kind: &str, age: &Option<String>, step: &Option<String>) -> Result<Option<(u64, u64)>, Fault> {
    let seconds = |end: &str, text: &Option<String>| {
        let Some(text) = text else { return Ok(None) };
        let wrong = || Fault::Address(format!("{kind}_{end} is {text:?}, expected whole seconds from 1 on"));
        text.parse().ok().filter(|seconds| *seconds > 0).map(Some).ok_or_else(wrong)
    };
    Ok(seconds("age", age)?.zip(seconds("incr", step)?))
}
