// The list of queues. Those with findings come first.

import { age, plural, rate } from '../lib/format.js';
import { Poll } from '../lib/poll.js';
import { param } from '../lib/router.js';
import { rateOf } from '../lib/series.js';
import { forbids, lacks, session } from '../lib/session.js';
import { labelOf } from '../lib/text.js';
import { readyWithTrend, SPARKLINE_QUERY } from '../ui/chart.js';
import { findingTitle } from '../ui/findings.js';
import { inVhost, keyOf, objectLink, shortNodeName, vhostTag } from '../ui/objects.js';
import { amount, button, card, heading, muted, named, placeholder, row, status } from '../ui/parts.js';
import { choiceFilter, nameFilter, noMatches, numeric, pagedTable, pageQuery, selectionColumn } from '../ui/table.js';
import { openTransfer } from './messages/transfer.js';
import { addQueue, deleteQueues } from './queue/actions.js';
import { offlineReplicas } from './queue/diagnosis.js';

/** @type {Api.Finding['code'][]} */
const FINDINGS = [
  'queue_down',
  'dead_letters_lost',
  'mqtt_stalled',
  'queue_paused',
  'no_consumers',
  'consumers_stalled',
  'consumer_stuck',
  'not_acknowledging',
  'falling_behind',
  'delivery_limited',
  'messages_old',
  'acknowledgement_timeouts',
  'retries_dropped',
  'redeliveries',
  'limit_refuses',
  'limit_drops',
  'reader_overtaken',
  'reader_stalled',
  'stream_unlimited',
  'discards',
  'publishes_refused',
  'dead_letters',
  'dead_letter_exchange',
];
const FIELDS =
  'name,vhost,node,type,state,policy,members,online,finding,messages_ready,messages_ready_details,messages_unacknowledged,messages_delayed,oldest_ready_since,message_stats.publish_details,message_stats.deliver_get_details,consumers';

/** @type {import('../ui/table.js').Column<Api.Queue>} */
const DELAYED = numeric('Delayed', (queue) => amount(queue.messages_delayed));

/** @param {Api.Queue} queue */
function queueStatus(queue) {
  if (queue.finding) return status(queue.finding.severity, findingTitle(queue.finding.code));
  const offline = offlineReplicas(queue).length;
  if (queue.state === 'paused' && !offline) return status('idle', 'Paused');
  return offline ? status('warning', `${plural(offline, 'replica')} offline`) : status('ok', 'OK');
}

/** @param {Api.Queue[]} queues @returns {(import('../ui/table.js').Column<Api.Queue> | false)[]} */
const columns = (queues) => [
  { title: 'Status', sort: 'finding', cell: queueStatus },
  { title: 'Name', kind: 'main', sort: 'name', cell: (queue) => [objectLink('queue', queue), vhostTag(queue)] },
  !!session.current?.clustered && { title: 'Node', cell: ({ node }) => shortNodeName(node) },
  queues.some(({ type }) => type !== 'classic') && { title: 'Type', cell: ({ type }) => labelOf(type) },
  queues.some(({ policy }) => policy) && {
    title: 'Policy',
    cell: ({ policy }) => (policy ? named(policy) : muted('–')),
  },
  numeric('Ready', readyWithTrend, 'messages_ready'),
  numeric('Unacked', (queue) => amount(queue.messages_unacknowledged), 'messages_unacknowledged'),
  ...(queues.some((queue) => queue.messages_delayed) ? [DELAYED] : []),
  numeric('Oldest', (queue) => amount(queue.oldest_ready_since, age), 'oldest_ready_since'),
  numeric(
    'In',
    (queue) => amount(rateOf(queue.message_stats?.publish_details), rate),
    'message_stats.publish_details.rate',
  ),
  numeric(
    'Out',
    (queue) => amount(rateOf(queue.message_stats?.deliver_get_details), rate),
    'message_stats.deliver_get_details.rate',
  ),
  numeric('Consumers', (queue) => amount(queue.consumers), 'consumers'),
];

function filters() {
  /** @type {[string, string][]} */
  const findings = FINDINGS.map((code) => [code, findingTitle(code)]);
  /** @type {[string, string][]} */
  const types = session.current?.clustered
    ? [
        ['replicated', 'Replicated'],
        ['local', 'Local'],
      ]
    : [];
  return [
    nameFilter('Filter queues'),
    choiceFilter('Finding', 'finding', [['', 'Any status'], ['any', 'With a finding'], ...findings]),
    choiceFilter('Queue type', 'type', [
      ['', 'Any type'],
      ['classic', 'Classic'],
      ['quorum', 'Quorum'],
      ['stream', 'Stream'],
      ...types,
    ]),
  ];
}

/** @param {Api.Queue[]} queues @param {() => void} done */
function bulkActions(queues, done) {
  const denied = (/** @type {'read' | 'configure'} */ action) =>
    queues.map((queue) => forbids(action, queue)).find(Boolean);
  const count = plural(queues.length, 'queue');
  return [
    button(`Purge ${count}`, () => openTransfer('discard', queues, {}, done, `Purge ${count}`), {
      kind: 'danger',
      denied: denied('read'),
    }),
    button(`Delete ${count}`, () => deleteQueues(queues, done), { kind: 'danger', denied: denied('configure') }),
  ];
}

/** @type {import('../shell/pages.js').Page} */
export function page({ lifetime }) {
  /** @type {Poll<import('../lib/api.js').Paged<Api.Queue>>} */
  const queues = new Poll(
    lifetime,
    () =>
      inVhost('queues') +
      pageQuery({
        sort: 'finding',
        finding: param('finding'),
        type: param('type'),
        columns: FIELDS,
        ...SPARKLINE_QUERY,
      }),
  );
  /** @type {Set<string>} */
  const selection = new Set();
  return () => {
    const items = queues.data?.items ?? [];
    // An action never includes a selected queue that a filter has hidden.
    const selected = items.filter((queue) => selection.has(keyOf(queue)));
    return [
      heading(
        'Queues',
        plural(queues.data?.filtered_count ?? 0, 'queue'),
        button('Add queue', addQueue, { kind: 'primary', denied: lacks('manage') }),
      ),
      row(filters(), selected.length > 0 && bulkActions(selected, () => selection.clear())),
      card(
        '',
        pagedTable(queues, {
          label: 'Queues',
          key: keyOf,
          isSelected: (queue) => selected.includes(queue),
          columns: [selectionColumn(items, selection, keyOf, ({ name }) => name), ...columns(items)],
          empty:
            param('finding') || param('type')
              ? noMatches()
              : placeholder('queue', 'There are no queues yet', 'Queues appear here when a client declares them.'),
        }),
      ),
    ];
  };
}
