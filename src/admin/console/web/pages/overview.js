// What is wrong now, followed by traffic and resources.

import { post, put } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { duration, number, rate } from '../lib/format.js';
import { Poll } from '../lib/poll.js';
import { go, href, queryString } from '../lib/router.js';
import { rateOf } from '../lib/series.js';
import { can, forbids } from '../lib/session.js';
import { rangeFilter, rangeQuery, readyWithTrend, SPARKLINE_QUERY, trafficCharts } from '../ui/chart.js';
import { openAction } from '../ui/dialog.js';
import { discardsCard } from '../ui/discards.js';
import { findingList, resources } from '../ui/findings.js';
import { memoryUsage } from '../ui/memory.js';
import {
  defaultVhost,
  exchangeUrl,
  inVhost,
  keyOf,
  objectLink,
  queueUrl,
  shortNodeName,
  vhostTag,
} from '../ui/objects.js';
import {
  amount,
  button,
  callout,
  caption,
  card,
  code,
  facts,
  heading,
  loaded,
  placeholder,
  totals,
} from '../ui/parts.js';
import { numeric, table } from '../ui/table.js';

/** @import {Paged} from '../lib/api.js' */

/** What an empty list of findings means. @param {Api.Overview} overview */
const withoutFindings = ({ findings_pending_seconds: seconds }) =>
  seconds
    ? callout('idle', `The broker has just started, and needs ${seconds} s more to judge its queues.`)
    : callout('ok', h('strong', {}, 'No problems found'));

/** @param {Paged<Api.Finding>} findings */
function problems({ items, total_count }) {
  // Only the order of magnitude counts, so that growing queues do not keep changing places.
  const weight = (/** @type {Api.Finding} */ { severity, evidence }) =>
    severity === 'critical' ? 100 : String(Math.max(0, ...Object.values(evidence))).length;
  const sorted = items.toSorted((left, right) => weight(right) - weight(left));
  return card(
    `Needs attention (${number(total_count)})`,
    findingList(sorted),
    items.length < total_count && [
      caption(`The first ${items.length} are shown.`),
      h('a', { href: href(['queues'], { finding: 'any' }) }, 'Queues with findings'),
    ],
  );
}

/** @param {Api.Overview} overview */
function welcome({ listeners: [listener] }) {
  const queue = { vhost: defaultVhost(), name: 'hello' };
  const message = {
    routing_key: queue.name,
    payload: '{"greeting": "Hello, Fairlead"}',
    properties: { content_type: 'application/json' },
  };
  const sendTest = () =>
    openAction({
      title: 'Send a test message',
      content: () =>
        h('p', {}, 'This creates the durable queue ', code(queue.name), ' and publishes one message to it.'),
      submit: 'Create and send',
      requests: () => [
        put(queueUrl(queue), { durable: true }),
        post(`${exchangeUrl({ ...queue, name: '' })}/publish`, message),
      ],
      success: 'Sent the test message.',
      done: () => go(href(['queues', queue.vhost, queue.name], { tab: 'messages' })),
    });
  const address = listener && [
    'Connect a client to ',
    code(`amqp://${location.hostname}:${listener.port}/${encodeURIComponent(queue.vhost)}`),
  ];
  return card(
    '',
    placeholder(
      'queue',
      'There are no queues yet',
      address,
      button('Send a test message', sendTest, { kind: 'primary', denied: forbids('configure', queue) }),
    ),
  );
}

/** @param {Api.Traffic} sums */
const traffic = ({ message_stats: stats, queue_totals: lengths }) => [
  totals([
    ['Into queues', amount(rateOf(stats?.publish_details), rate)],
    ['Out of queues', amount(rateOf(stats?.deliver_get_details), rate)],
    ['Ready', amount(lengths.messages_ready)],
    ['Unacknowledged', amount(lengths.messages_unacknowledged)],
  ]),
  trafficCharts(stats, lengths),
];

/** @param {Paged<Api.Queue>} queues */
const growingQueues = ({ items }) =>
  table(
    items.filter((queue) => rateOf(queue.messages_ready_details) > 0),
    {
      label: 'Fastest growing queues',
      key: keyOf,
      empty: 'No queue is growing.',
      columns: [
        { title: 'Queue', kind: 'main', cell: (queue) => [objectLink('queue', queue), vhostTag(queue)] },
        numeric('Ready', readyWithTrend),
        numeric('Growth', (queue) => `+${rate(rateOf(queue.messages_ready_details))}`),
      ],
    },
  );

/** @param {Api.Overview} overview */
const thisNode = (overview) =>
  card(`Node ${shortNodeName(overview.node)}`, [
    resources(overview),
    facts([
      ['Connections', amount(overview.object_totals.connections)],
      ['Version', overview.product_version],
      ['Running for', duration(overview.uptime)],
    ]),
  ]);

/** @type {import('../shell/pages.js').Page} */
export function page({ lifetime, findings }) {
  /** @type {Poll<Api.Overview>} */
  const overview = new Poll(lifetime, () => 'overview');
  /** @type {Poll<Api.Traffic>} */
  const sums = new Poll(lifetime, () => inVhost('traffic') + queryString(rangeQuery()));
  const growingQuery = queryString({
    page: 1,
    type: 'backlog',
    page_size: 5,
    sort: 'messages_ready_details.rate',
    sort_reverse: true,
    ...SPARKLINE_QUERY,
  });
  /** @type {Poll<Paged<Api.Queue>>} */
  const growing = new Poll(lifetime, () => inVhost('queues') + growingQuery);
  /** @type {Poll<Api.Discards>} */
  const discards = new Poll(lifetime, () => inVhost('discards'));
  /** @type {Poll<Api.MemoryBudget>} */
  const memory = new Poll(lifetime, () => can('monitor') && 'memory');
  return () => [
    heading('Overview', '', rangeFilter()),
    loaded(findings, (found) =>
      found.items.length ? problems(found) : overview.data && withoutFindings(overview.data),
    ),
    loaded(overview, (broker) => [
      growing.data?.total_count === 0 ? welcome(broker) : loaded(sums, traffic),
      h('div.columns', {}, card('Fastest growing queues', loaded(growing, growingQueues)), thisNode(broker)),
      discardsCard(discards),
      can('monitor') && card(`Memory of ${shortNodeName(broker.node)}`, loaded(memory, memoryUsage)),
    ]),
  ];
}
