// Arranges a directed graph in columns. The result depends only on the nodes and edges, so a refresh moves nothing.

/** @typedef {{from: string, to: string}} Edge */

/**
 * Sorts the nodes so that edges point forwards, except those that close a cycle.
 * @param {string[]} ids @param {Edge[]} edges
 */
function topologicalOrder(ids, edges) {
  const outgoing = Map.groupBy(edges, (edge) => edge.from);
  const targets = new Set(edges.map((edge) => edge.to));
  const seen = new Set();
  /** @type {string[]} */
  const order = [];
  const visit = (/** @type {string} */ id) => {
    if (seen.has(id)) return;
    seen.add(id);
    for (const edge of outgoing.get(id) ?? []) visit(edge.to);
    order.push(id);
  };
  [...ids.filter((id) => !targets.has(id)), ...ids].forEach(visit);
  return order.reverse();
}

/**
 * The rows that each node reserves for the nodes after it, so that a chain stays on one row. A node with several sources
 * counts for the first.
 * @param {string[]} order @param {Map<string, Edge[]>} incoming
 */
function heightsOf(order, incoming) {
  /** @type {Map<string, number>} */
  const heights = new Map();
  const pending = new Set(order);
  for (const id of order.toReversed()) {
    pending.delete(id);
    const source = incoming.get(id)?.find(({ from }) => pending.has(from))?.from;
    if (source) heights.set(source, (heights.get(source) ?? 0) + (heights.get(id) ?? 1));
  }
  return heights;
}

/**
 * Each node goes to the right of its sources, as near as possible to their average row.
 * @param {string[]} ids @param {Edge[]} edges
 */
export function layOut(ids, edges) {
  const incoming = Map.groupBy(edges, (edge) => edge.to);
  /** @type {Map<string, {column: number, row: number}>} */
  const places = new Map();
  const sourcesOf = (/** @type {string} */ id) =>
    (incoming.get(id) ?? []).flatMap((edge) => places.get(edge.from) ?? []);
  const order = topologicalOrder(ids, edges);
  for (const id of order) {
    places.set(id, { column: Math.max(-1, ...sourcesOf(id).map((source) => source.column)) + 1, row: 0 });
  }
  const columns = Map.groupBy(ids, (id) => places.get(id)?.column);
  const heights = heightsOf(order, incoming);
  for (let column = 0; column < columns.size; column++) {
    const nodes = (columns.get(column) ?? []).map((id) => {
      const rows = sourcesOf(id)
        .filter((source) => source.column < column)
        .map((source) => source.row);
      return {
        id,
        barycentre: rows.reduce((sum, row) => sum + row, 0) / (rows.length || 1),
        height: heights.get(id) ?? 1,
      };
    });
    nodes.sort((left, right) => left.barycentre - right.barycentre || right.height - left.height);
    let free = 0;
    for (const { id, barycentre, height } of nodes) {
      const row = Math.max(free, Math.round(barycentre));
      places.set(id, { column, row });
      free = row + height;
    }
  }
  return places;
}
