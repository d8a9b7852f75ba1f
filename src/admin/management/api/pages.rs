//! Applies RabbitMQ's query parameters for paging, sorting, columns and samples, and produces [`List`] and [`One`] responses.
//!
//! Without `page`, the response is the whole list and `name` is ignored, as in RabbitMQ.

use crate::answers::{Answer, Fault};
use crate::lists::columns::Columns;
use crate::lists::order::{WriteItem, sorted};
use crate::lists::rates::{Ranges, Sampling};
use crate::model::statistics::Details;
use crate::openapi::{Operation, Output};
use axum::extract::rejection::QueryRejection;
use axum::extract::{FromRequestParts, Query};
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use fairlead_kernel::pattern::{Pattern, TooManySteps};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::marker::PhantomData;
use std::time::{Duration, Instant};

/// The usual number of objects on a page.
const PAGE_SIZE: usize = 100;
/// The largest number of objects on a page.
const PAGE_SIZE_MAX: usize = 500;
/// The largest size of a client's regular expression once it is compiled, in bytes.
const PATTERN_BYTES: usize = 1 << 20;
/// The longest text of such an expression, in bytes.
const MAX_PATTERN_TEXT: usize = 4096;
/// The most classes and counted repetitions in it.
const MAX_COSTLY_PARTS: usize = 32;
/// The longest time for matching it against the names of one list.
const MAX_SEARCH_TIME: Duration = Duration::from_secs(2);

/// The query parameters of a request that reads. They are strings so that errors can say what was expected.
pub(crate) struct Paging {
    list: ListQuery,
    ranges: RangesQuery,
}

impl<S: Sync> FromRequestParts<S> for Paging {
    type Rejection = QueryRejection;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Paging, QueryRejection> {
        Ok(Paging { list: Query::try_from_uri(&parts.uri)?.0, ranges: Query::try_from_uri(&parts.uri)?.0 })
    }
}

/// Selects the fields of an object.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "One")]
struct OneQuery {
    /// The fields to return, separated by commas. A dot selects a field of a nested object.
    columns: Option<String>,
}

/// Selects the page, the order and the fields of a list.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "List")]
struct ListQuery {
    /// The page to return, starting at 1. Without it, the response is the whole list.
    #[schemars(with = "Option<i64>")]
    page: Option<String>,
    /// The number of items per page. The default is 100, and the maximum is 500.
    #[schemars(with = "Option<i64>")]
    page_size: Option<String>,
    /// Only return items whose name contains this string. Requires `page`.
    name: Option<String>,
    /// Treat `name` as a regular expression.
    #[schemars(with = "Option<bool>")]
    use_regex: Option<String>,
    /// The field to sort by.
    sort: Option<String>,
    #[schemars(with = "Option<bool>")]
    sort_reverse: Option<String>,
    #[serde(flatten)]
    item: OneQuery,
}

/// Requests the samples of the last `age` seconds, `incr` seconds apart. Both parameters of a pair are required.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "Ranges")]
struct RangesQuery {
    #[schemars(with = "Option<i64>")]
    lengths_age: Option<String>,
    #[schemars(with = "Option<i64>")]
    lengths_incr: Option<String>,
    #[schemars(with = "Option<i64>")]
    msg_rates_age: Option<String>,
    #[schemars(with = "Option<i64>")]
    msg_rates_incr: Option<String>,
    #[schemars(with = "Option<i64>")]
    data_rates_age: Option<String>,
    #[schemars(with = "Option<i64>")]
    data_rates_incr: Option<String>,
    #[schemars(with = "Option<i64>")]
    node_stats_age: Option<String>,
    #[schemars(with = "Option<i64>")]
    node_stats_incr: Option<String>,
}

/// Selects the statistics of queues.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "Statistics")]
pub(crate) struct StatisticsQuery {
    /// Omit the statistics.
    #[schemars(with = "Option<bool>")]
    disable_stats: Option<String>,
    /// Keep the message counts despite `disable_stats`.
    #[schemars(with = "Option<bool>")]
    enable_queue_totals: Option<String>,
}

impl StatisticsQuery {
    pub(crate) fn parse(&self) -> Result<Statistics, Fault> {
        let lengths = flag("enable_queue_totals", &self.enable_queue_totals)?;
        Ok(match flag("disable_stats", &self.disable_stats)? {
            false => Statistics::All,
            true if lengths => Statistics::Lengths,
            true => Statistics::Nothing,
        })
    }
}

/// A response with the selected columns of one `T`.
pub(crate) struct One<T>(Vec<u8>, PhantomData<fn() -> T>);

/// A response with a list of `T`, or with one page of it.
pub(crate) struct List<T>(Vec<u8>, PhantomData<fn() -> T>);

/// One page of a list.
#[derive(Serialize, JsonSchema)]
#[schemars(inline)]
struct Page {
    filtered_count: usize,
    item_count: usize,
    total_count: usize,
    page: usize,
    page_count: usize,
    page_size: usize,
}

impl<T> IntoResponse for One<T> {
    fn into_response(self) -> Response {
        ([(header::CONTENT_TYPE, "application/json")], self.0).into_response()
    }
}

impl<T> IntoResponse for List<T> {
    fn into_response(self) -> Response {
        ([(header::CONTENT_TYPE, "application/json")], self.0).into_response()
    }
}

/// Returns the schema of an object from which `columns` can omit any field. Adds the parameters for samples if it has any.
fn describe_item<T: JsonSchema>(operation: &mut Operation<'_>) -> Value {
    let schema = operation.schemas.partial_response::<T>();
    if operation.schemas.referenced_by(&schema).contains(&*Details::schema_name()) {
        operation.query_first::<RangesQuery>();
    }
    schema
}

impl<T: JsonSchema> Output for One<T> {
    fn describe(operation: &mut Operation<'_>) {
        let schema = describe_item::<T>(operation);
        operation.query_first::<OneQuery>();
        operation.response(StatusCode::OK, "application/json", &schema);
    }
}

impl<T: JsonSchema> Output for List<T> {
    fn describe(operation: &mut Operation<'_>) {
        let items = json!({ "type": "array", "items": describe_item::<T>(operation) });
        let mut page = operation.schemas.response::<Page>();
        page["properties"]["items"] = items.clone();
        page["required"].as_array_mut().into_iter().for_each(|names| names.push("items".into()));
        operation.query::<ListQuery>();
        operation.response(StatusCode::OK, "application/json", &json!({ "oneOf": [items, page] }));
    }
}

/// Which figures of queues an answer has.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Statistics {
    Nothing,
    Lengths,
    All,
}

/// What a list with its own filters and orders contributes to its pages.
pub(crate) struct Selection<'a> {
    /// The number of items before any filter.
    pub(crate) total_count: usize,
    /// Sorts the positions of items by a column. If it returns false, they are sorted by their JSON.
    pub(crate) sort: &'a dyn Fn(&str, &mut [usize]) -> bool,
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
    /// Returns all reports, or the requested page. `name` gives the name that the filter applies to.
    ///
    /// Each report is converted just before it is written, so only one response object exists at a time.
    pub(crate) fn list<R, T: Serialize>(
        &self,
        reports: &[R],
        name: impl Fn(&R) -> &str,
        convert: impl Fn(&R) -> T,
    ) -> Answer<List<T>> {
        self.sampled_list(reports, name, |report, _| convert(report))
    }

    /// Like [`Paging::list`], for objects that have rates and samples.
    pub(crate) fn sampled_list<R, T: Serialize>(
        &self,
        reports: &[R],
        name: impl Fn(&R) -> &str,
        convert: impl Fn(&R, &Sampling) -> T,
    ) -> Answer<List<T>> {
        self.selected_list(
            reports,
            &Selection { total_count: reports.len(), sort: &|_, _| false },
            name,
            convert,
        )
    }

    /// Like [`Paging::sampled_list`], for a list that has its own filters and orders.
    pub(crate) fn selected_list<R, T: Serialize>(
        &self,
        reports: &[R],
        selection: &Selection<'_>,
        name: impl Fn(&R) -> &str,
        convert: impl Fn(&R, &Sampling) -> T,
    ) -> Answer<List<T>> {
        let json = self.write_list(
            reports.len(),
            selection,
            &|index| name(&reports[index]),
            &|index, columns, sampling, json| {
                columns.write(&convert(&reports[index], sampling), json)?;
                sampling.check_limit()
            },
        );
        Ok(List(json?, PhantomData))
    }

    /// Returns one object with the requested columns and samples.
    pub(crate) fn one<T: Serialize>(&self, build: impl FnOnce(&Sampling) -> T) -> Answer<One<T>> {
        let (sampling, mut json) = (Sampling::new(self.ranges.parse()?), Vec::new());
        self.list.columns()?.write(&build(&sampling), &mut json)?;
        sampling.check_limit()?;
        Ok(One(json, PhantomData))
    }

    /// This is not generic, so that the binary contains it once instead of once per type.
    fn write_list<'a>(
        &self,
        count: usize,
        &Selection { total_count, sort }: &Selection<'_>,
        name: &dyn Fn(usize) -> &'a str,
        write: WriteItem<'_>,
    ) -> Answer<Vec<u8>> {
        let query = &self.list;
        let (columns, ranges) = (query.columns()?, self.ranges.parse()?);
        let mut items = query.filtered(count, name)?;
        let page = query.page(items.len())?;
        if let Some(column) = query.sort.as_deref().filter(|column| !column.is_empty())
            && !sort(column, &mut items)
        {
            items = sorted(items, column, ranges, write)?;
        }
        if flag("sort_reverse", &query.sort_reverse)? {
            items.reverse();
        }
        let (sampling, mut json) = (Sampling::new(ranges), Vec::new());
        if let Some((page, page_size)) = page {
            let filtered_count = items.len();
            items = items.into_iter().skip((page - 1) * page_size).take(page_size).collect();
            let (item_count, page_count) = (items.len(), filtered_count.div_ceil(page_size));
            let counts = Page { filtered_count, item_count, total_count, page, page_count, page_size };
            Columns::default().write(&counts, &mut json)?;
            // Reopen the object to append the items.
            json.pop();
            json.extend_from_slice(br#","items":"#);
        }
        json.push(b'[');
        for (position, item) in items.into_iter().enumerate() {
            json.extend((position > 0).then_some(b','));
            write(item, &columns, &sampling, &mut json)?;
        }
        json.push(b']');
        json.extend(page.map(|_| b'}'));
        Ok(json)
    }
}

impl RangesQuery {
    fn parse(&self) -> Result<Ranges, Fault> {
        Ok([
            range("lengths", &self.lengths_age, &self.lengths_incr)?,
            range("msg_rates", &self.msg_rates_age, &self.msg_rates_incr)?,
            range("data_rates", &self.data_rates_age, &self.data_rates_incr)?,
            range("node_stats", &self.node_stats_age, &self.node_stats_incr)?,
        ])
    }
}

impl ListQuery {
    fn columns(&self) -> Result<Columns, Fault> {
        Columns::parse(self.item.columns.as_deref().unwrap_or_default())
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
        let began = matches!(wanted, Some(Wanted::Pattern(_))).then(Instant::now);
        for index in 0..total {
            if began.is_some_and(|it| it.elapsed() > MAX_SEARCH_TIME) {
                return Err(Fault::Paging("the search takes too long: use a simpler expression".to_owned()));
            }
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
        match check_cost(name).and_then(|()| Pattern::new(name, PATTERN_BYTES, true)) {
            Ok(pattern) => Ok(Some(Wanted::Pattern(pattern))),
            Err(reason) => Err(Fault::Paging(format!("name is not a valid regular expression: {reason}"))),
        }
    }
}

/// The limit on the compiled size applies only after all classes have been built, and each can take kilobytes and
/// milliseconds. Any user can search, on the threads that serve all clients.
fn check_cost(pattern: &str) -> Result<(), String> {
    if pattern.len() > MAX_PATTERN_TEXT {
        return Err(format!("it has {} bytes, expected at most {MAX_PATTERN_TEXT}", pattern.len()));
    }
    let text = pattern.replace(r"\\", "_").replace(r"\[", "_").replace(r"\{", "_");
    // Each call compiles its group again.
    if [r"\g", "?P>"].into_iter().any(|call| text.contains(call)) {
        return Err("a search cannot have subroutine calls".to_owned());
    }
    let count = |parts: &[&str]| parts.iter().map(|part| text.matches(*part).count()).sum::<usize>();
    let set_operations = if text.contains('[') { count(&["&&", "--", "~~"]) } else { 0 };
    let parts = count(&["[", "{", r"\w", r"\W", r"\p", r"\P"]) + set_operations;
    if parts > MAX_COSTLY_PARTS {
        return Err(format!(
            "it has {parts} classes and counted repetitions, expected at most {MAX_COSTLY_PARTS}"
        ));
    }
    Ok(())
}

fn number(name: &str, text: &str, most: usize) -> Result<usize, Fault> {
    text.parse().ok().filter(|number| (1..=most).contains(number)).ok_or_else(|| {
        let expected = match most {
            usize::MAX => "a whole number of at least 1".to_owned(),
            most => format!("a whole number from 1 to {most}"),
        };
        Fault::Paging(format!("{name} is {text:?}, expected {expected}"))
    })
}

pub(crate) fn flag(name: &str, text: &Option<String>) -> Result<bool, Fault> {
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
        let wrong =
            || Fault::Address(format!("{kind}_{end} is {text:?}, expected whole seconds, at least 1"));
        text.parse().ok().filter(|seconds| *seconds > 0).map(Some).ok_or_else(wrong)
    };
    Ok(seconds("age", age)?.zip(seconds("incr", step)?))
}
