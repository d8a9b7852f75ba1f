//! Reads `coverage.txt`, which says for each route, request, refusal, finding and reason for a discard whether
//! plans reach it.

use std::collections::BTreeMap;

const LIST: &str = include_str!("coverage.txt");
/// The heading of the items that a long search must reach.
const REACHED: &str = "Reached";

/// Each item with its heading.
fn items() -> impl Iterator<Item = (&'static str, &'static str)> {
    let sections = LIST.split("\n# ").skip(1).filter_map(|section| section.split_once('\n'));
    sections
        .flat_map(|(heading, lines)| lines.lines().filter(|it| !it.is_empty()).map(move |it| (it, heading)))
}

/// The item for a method and a path, if that route changes something.
pub fn route(request: &str) -> Option<&'static str> {
    let segments = || request.split('?').next().unwrap_or_default().split('/');
    let matches = |item: &&str| {
        item.strip_prefix("route: ").is_some_and(|route| {
            route.split('/').count() == segments().count()
                && route
                    .split('/')
                    .zip(segments())
                    .all(|(part, segment)| part == segment || part.starts_with('{'))
        })
    };
    items().map(|(item, _)| item).filter(matches).min_by_key(|item| item.matches('{').count())
}

/// The item for a line of the broker's log, if that names a request or a refusal.
pub fn logged(line: &str) -> Option<String> {
    let (kind, rest) = ["request", "refusal"]
        .into_iter()
        .find_map(|it| Some((it, line.split_once(&format!(" {it}="))?.1)))?;
    let mut words =
        rest.split(|it: char| !it.is_alphanumeric()).filter(|it| it.starts_with(char::is_uppercase));
    Some(match words.next()? {
        group @ ("TooMany" | "Unavailable") => format!("{kind}: {group} {}", words.next()?),
        name => format!("{kind}: {name}"),
    })
}

/// The items that a search should have reached, and has not.
pub fn missed(reached: &BTreeMap<String, u64>) -> impl Iterator<Item = &'static str> {
    items()
        .filter(|(item, heading)| *heading == REACHED && !reached.contains_key(*item))
        .map(|(item, _)| item)
}

#[cfg(test)]
mod tests {
    use super::*;
    use fairlead_kernel::queue::DiscardReason;
    use fairlead_kernel::refusal::{Bound, Refusal, Unavailable};
    use fairlead_kernel::session::Request;
    use std::collections::BTreeSet;
    use strum::VariantNames;

    fn refusals() -> impl Iterator<Item = String> {
        Refusal::VARIANTS.iter().flat_map(|name| match *name {
            "TooMany" => Bound::VARIANTS.iter().map(|bound| format!("{name} {bound}")).collect(),
            "Unavailable" => Unavailable::VARIANTS.iter().map(|cause| format!("{name} {cause}")).collect(),
            _ => vec![name.to_string()],
        })
    }

    fn of_the_product() -> BTreeSet<String> {
        let document = fairlead_management::openapi_document();
        let routes = document["paths"].as_object().unwrap().iter().flat_map(|(path, methods)| {
            let changing = methods.as_object().unwrap().keys().filter(|method| *method != "get");
            changing.map(move |method| format!("route: {} {path}", method.to_uppercase()))
        });
        let codes =
            document["components"]["schemas"]["Finding"]["properties"]["code"]["enum"].as_array().unwrap();
        routes
            .chain(codes.iter().map(|code| format!("finding: {}", code.as_str().unwrap())))
            .chain(Request::VARIANTS.iter().map(|name| format!("request: {name}")))
            .chain(refusals().map(|name| format!("refusal: {name}")))
            .chain(DiscardReason::ALL.iter().map(|reason| format!("discard: {}", reason.name())))
            .collect()
    }

    #[test]
    fn the_list_has_each_route_request_refusal_finding_and_discard_of_the_product() {
        let listed: BTreeSet<String> = items().map(|(item, _)| item.to_owned()).collect();
        let different: Vec<_> = of_the_product().symmetric_difference(&listed).cloned().collect();
        assert!(different.is_empty(), "teach the generator these, or remove them:\n{}", different.join("\n"));
        assert_eq!(listed.len(), items().count(), "an item is listed twice");
    }

    #[test]
    fn a_line_of_the_log_names_its_item() {
        let full = Refusal::TooMany { bound: Bound::Disk, limit: 1 };
        assert_eq!(logged(&format!(" message=refused refusal={full:?}")).unwrap(), "refusal: TooMany Disk");
        assert_eq!(logged(r#" message=executing a request request="Get""#).unwrap(), "request: Get");
        assert_eq!(logged(" message=connection opened"), None);
    }

    #[test]
    fn a_request_counts_for_its_route() {
        let purge = route("DELETE /api/queues/%2F/a/contents?confirm=b/c");
        assert_eq!(purge, Some("route: DELETE /api/queues/{vhost}/{name}/contents"));
        assert_eq!(route("GET /api/queues/%2F/a"), None);
    }
}
