//! `/api/search`: ranks the names of all objects that the caller may list.

use crate::AppState;
use crate::access::{Caller, Visible};
use crate::answers::{Answer, Fault};
use crate::cluster::clients;
use crate::lists::queue_selection::indexes;
use axum::Json;
use axum::extract::{Query, State};
use fairlead_engine::access::Action;
use fairlead_engine::report::client_name;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

const MAX_RESULTS: usize = 20;
/// No name is longer.
const MAX_QUERY_BYTES: usize = 255;

/// What to search for.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "Search")]
pub(crate) struct SearchQuery {
    /// A part of a name, of at most 255 bytes. The comparison is case-insensitive.
    #[serde(default)]
    q: String,
}

/// An object whose name matches.
#[derive(Serialize, JsonSchema)]
pub(crate) struct SearchResult {
    kind: Kind,
    /// Null for a virtual host or a user.
    vhost: Option<String>,
    name: String,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
enum Kind {
    Queue,
    Exchange,
    Vhost,
    Bridge,
    Policy,
    User,
    Connection,
}

/// Where a name contains the query, best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Position {
    Start,
    StartOfWord,
    Inside,
}

/// The best results so far, by position, length and kind. An exact match is the shortest one at the start.
struct Ranking {
    query: String,
    best: Vec<((Position, usize, Kind), SearchResult)>,
}

impl Ranking {
    fn rank(&self, text: &str) -> Option<(Position, usize)> {
        let text = text.to_lowercase();
        let position = |(at, _): (usize, &str)| match text[..at].chars().next_back() {
            None => Position::Start,
            Some(before) if before.is_alphanumeric() => Position::Inside,
            Some(_) => Position::StartOfWord,
        };
        Some((text.match_indices(&self.query).map(position).min()?, text.len()))
    }

    /// The object is also found by its `alias`.
    fn offer(&mut self, kind: Kind, vhost: Option<&str>, name: &str, alias: Option<&str>) {
        let Some((position, length)) = alias.into_iter().chain([name]).filter_map(|it| self.rank(it)).min()
        else {
            return;
        };
        let rank = (position, length, kind);
        let at = self.best.partition_point(|(other, _)| *other <= rank);
        if at < MAX_RESULTS {
            self.best.insert(
                at,
                (rank, SearchResult { kind, vhost: vhost.map(str::to_owned), name: name.to_owned() }),
            );
            self.best.truncate(MAX_RESULTS);
        }
    }
}

pub(super) async fn search(
    State(state): State<AppState>,
    caller: Caller,
    visible: Visible,
    Query(SearchQuery { q }): Query<SearchQuery>,
) -> Answer<Json<Vec<SearchResult>>> {
    if q.len() > MAX_QUERY_BYTES {
        return Err(Fault::Address(format!("q has {} bytes, expected at most {MAX_QUERY_BYTES}", q.len())));
    }
    if q.is_empty() {
        return Ok(Json(Vec::new()));
    }
    let mut ranking = Ranking { query: q.to_lowercase(), best: Vec::new() };
    for index in indexes(&state, &visible) {
        let (topology, vhost) = (index.topology(), Some(&**index.vhost()));
        ranking.offer(Kind::Vhost, None, index.vhost(), None);
        topology.queues().for_each(|it| ranking.offer(Kind::Queue, vhost, it.name(), None));
        topology.policies().iter().for_each(|it| ranking.offer(Kind::Policy, vhost, &it.name, None));
        topology.exchanges().for_each(|it| ranking.offer(Kind::Exchange, vhost, it.name(), None));
    }
    for it in visible.of(state.options.bridges.observe().await, |it| &it.bridge.key.0) {
        ranking.offer(Kind::Bridge, Some(&it.bridge.key.0), &it.bridge.key.1, None);
    }
    for it in visible.of_user(clients::Scope::cluster().connections(&state).await, |it| (&it.vhost, &it.user))
    {
        ranking.offer(Kind::Connection, Some(&it.vhost), &it.name, client_name(&it.client_properties));
    }
    if caller.may(&state, Action::Administer) {
        state.administration.users().iter().for_each(|it| ranking.offer(Kind::User, None, &it.name, None));
    }
    Ok(Json(ranking.best.into_iter().map(|(_, result)| result).collect()))
}
