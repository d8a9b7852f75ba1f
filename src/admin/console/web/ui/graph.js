// Draws exchanges, queues and consumers from left to right.

import { h } from '../lib/dom.js';
import { plural } from '../lib/format.js';
import { layOut } from '../lib/layout.js';
import { labelOf, shorten, visibleName } from '../lib/text.js';
import { figure } from './chart.js';
import { icon } from './icons.js';
import { code, named } from './parts.js';
import { table } from './table.js';

/** @typedef {{x: number, y: number}} Position */

const [WIDTH, HEIGHT, GAP, ROW, MARGIN] = [164, 44, 112, 60, 8];
/** @type {Record<string, import('./icons.js').Icon>} */
const ICONS = { exchange: 'exchange', queue: 'queue', consumer: 'client', more: 'menu' };

/** @param {Api.TopologyNode} node */
const nameOf = (node) => node.name || '(default)';

/** @param {Api.TopologyNode} node */
function describe({ kind, type, messages, count }) {
  if (kind === 'consumer' && type) return plural(count ?? 0, type);
  if (kind === 'queue') return plural(messages ?? 0, 'message');
  if (kind === 'more') return 'not shown';
  return kind === 'exchange' ? `${type ?? 'missing'} exchange` : 'subscribed';
}

/** @param {Api.TopologyEdge} edge @param {Position} from @param {Position} to @param {boolean} isLabelled */
function drawEdge({ kind, label }, from, to, isLabelled) {
  const [x1, y1, x2, y2] = [from.x + WIDTH, from.y + HEIGHT / 2, to.x - 2, to.y + HEIGHT / 2];
  const text = kind === 'binding' || kind === 'consumer' ? visibleName(label) : kind.replace('_', ' ');
  // An edge that skips columns or goes back runs between two rows, where there are no nodes.
  const lane = y1 + ROW / 2;
  const course =
    to.x - x1 === GAP
      ? `C${x1 + 24} ${y1} ${x1} ${y2} ${x1 + 28} ${y2}`
      : `C${x1 + 16} ${y1} ${x1 + 8} ${lane} ${x1 + (to.x > x1 ? 24 : 0)} ${lane}H${x2 - (to.x > x1 ? 48 : 8)}C${x2 - 24} ${lane} ${x2 - 24} ${y2} ${x2 - 8} ${y2}`;
  return h(
    'g.edge',
    { class: kind },
    h('title', {}, text),
    h('path.course', { d: `M${x1} ${y1}${course}H${x2}` }),
    h('path', { d: `M${x2 - 5} ${y2 - 4}l5 4-5 4` }),
    isLabelled && to.x > x1 && h('text', { x: x2 - 6, y: y2 - 7, 'text-anchor': 'end' }, shorten(text, 16)),
  );
}

/** @param {Api.TopologyNode} node @param {Position} position @param {string | false} link @param {boolean} isCentre */
function drawNode(node, { x, y }, link, isCentre) {
  const name = visibleName(nameOf(node));
  return h(
    link ? 'a.node' : 'g.node',
    {
      key: node.id,
      href: link,
      class: [node.severity, isCentre && 'centre'].filter(Boolean).join(' '),
      transform: `translate(${x} ${y})`,
    },
    h('title', {}, [name, describe(node), node.severity].filter(Boolean).join(', ')),
    h('rect', { width: WIDTH, height: HEIGHT, rx: node.kind === 'exchange' ? HEIGHT / 2 : 6 }),
    icon(node.severity ?? (node.type === 'bridge' ? 'bridge' : ICONS[node.kind]), { x: 12, y: 14 }),
    h(
      'svg',
      { x: 36, width: WIDTH - 40, height: HEIGHT },
      h('text.name', { y: 19 }, shorten(name, 18)),
      h('text', { y: 34 }, describe(node)),
    ),
  );
}

/**
 * @param {string} title @param {Api.Topology} topology
 * @param {{centre: string, link: (node: Api.TopologyNode) => string, note?: import('../lib/dom.js').Child}} options `centre` is `KIND:NAME`.
 */
export function graph(title, { nodes, edges }, { centre, link, note }) {
  const drawing = () => {
    const places = layOut(
      nodes.map(({ id }) => id),
      edges,
    );
    const at = (/** @type {string} */ id) => {
      const { column, row } = places.get(id) ?? { column: 0, row: 0 };
      return { x: 3 * MARGIN + column * (WIDTH + GAP), y: MARGIN + row * ROW };
    };
    const extent = (/** @type {'x' | 'y'} */ axis) => Math.max(0, ...nodes.map(({ id }) => at(id)[axis])) + 2 * MARGIN;
    // Labels sit at the arrowheads, so a node with several sources has space for only one.
    const labelled = new Map(edges.map((edge) => [edge.to, edge]));
    return h(
      'div.graph',
      { tabindex: 0, role: 'group', 'aria-label': `Graph of ${title}` },
      h(
        'svg',
        { width: extent('x') + WIDTH, height: extent('y') + HEIGHT },
        edges.map((edge) => drawEdge(edge, at(edge.from), at(edge.to), labelled.get(edge.to) === edge)),
        nodes.map((node) =>
          drawNode(
            node,
            at(node.id),
            ['queue', 'exchange'].includes(node.kind) && link(node),
            `${node.kind}:${node.name}` === centre,
          ),
        ),
      ),
    );
  };
  const end = (/** @type {string} */ id) =>
    nodes.filter((node) => node.id === id).map((node) => [named(nameOf(node)), h('span.tag', {}, node.kind)]);
  const tabular = () =>
    table(edges, {
      label: title,
      empty: 'Nothing is connected.',
      columns: [
        { title: 'From', cell: (edge) => end(edge.from) },
        { title: 'To', cell: (edge) => end(edge.to) },
        { title: 'Link', cell: (edge) => labelOf(edge.kind) },
        { title: 'Key', cell: (edge) => code(edge.label) },
      ],
    });
  return figure(title, drawing, tabular, note);
}
