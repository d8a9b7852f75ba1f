// One queue: its diagnosis, messages, consumers, bindings and settings.

import { path, post } from '../../lib/api.js';
import { h } from '../../lib/dom.js';
import { age, bytes, duration, number, pairs, plain } from '../../lib/format.js';
import { EVERY, Poll } from '../../lib/poll.js';
import { go, href, param, queryString } from '../../lib/router.js';
import { forbids, lacks, session } from '../../lib/session.js';
import { labelOf } from '../../lib/text.js';
import { rangeFilter, rangeQuery, trafficCharts } from '../../ui/chart.js';
import { clientNames } from '../../ui/client-names.js';
import { openAction } from '../../ui/dialog.js';
import { discardsCard } from '../../ui/discards.js';
import { findingList, findingSummary } from '../../ui/findings.js';
import { graph } from '../../ui/graph.js';
import { keyOf, objectHref, objectLink, queueUrl, shortNodeName } from '../../ui/objects.js';
import {
  amount,
  button,
  caption,
  card,
  code,
  commaList,
  facts,
  heading,
  loaded,
  muted,
  named,
  row,
  shortList,
  status,
  tabs,
  totals,
} from '../../ui/parts.js';
import { numeric, slicedTable, table } from '../../ui/table.js';
import { bindingsTab } from '../exchange/bindings.js';
import { publishToQueue } from '../exchange/draft.js';
import { messageBrowser } from '../messages/browser.js';
import { openTransfer } from '../messages/transfer.js';
import { deleteQueues, editArguments, togglePause } from './actions.js';
import { consumerLayout } from './consumers.js';
import { diagnose, isHeldUp } from './diagnosis.js';
import { keysTab } from './keys.js';
import { describeLag, lagHistory } from './lag.js';
import { readersTab } from './readers.js';

/** @param {Api.Queue} queue */
const publishers = (queue) =>
  table(queue.recent_publishers ?? [], {
    label: 'Recent publishers',
    key: ({ connection }) => connection,
    empty: 'No client has published recently.',
    columns: [
      {
        title: 'Client',
        kind: 'main',
        cell: ({ client_name, connection }) =>
          h('a', { href: objectHref('connection', { name: connection }) }, named(client_name ?? connection)),
      },
      { title: 'User', cell: ({ user }) => named(user) },
      numeric('Last message', ({ last_at }) => `${age(last_at)} ago`),
    ],
  });

/** @param {Api.Queue} queue */
function storage(queue) {
  const isReplicated = queue.group !== undefined;
  const replica = (/** @type {string} */ node) =>
    queue.online?.includes(node)
      ? status('ok', shortNodeName(node), node === queue.leader && ' (leader)')
      : status('critical', `${shortNodeName(node)} (offline)`);
  const replicate = () =>
    openAction({
      title: 'Replicate queue',
      submit: 'Replicate queue',
      success: 'The queue is being replicated.',
      content: () =>
        h('p', {}, 'The messages are copied to other nodes while clients keep working. This cannot be undone.'),
      requests: () => [post('cluster/replicate', { vhost: queue.vhost, queues: [queue.name] })],
    });
  const sources = queue.dead_letter_sources ?? [];
  return card(
    'Storage',
    facts([
      isReplicated ? ['Replicas', row(queue.members?.map(replica))] : ['Node', shortNodeName(queue.node)],
      ['Message bodies', amount(queue.message_bytes, bytes)],
      ['Memory', amount(queue.memory, bytes)],
      ['Dead letters in transit', !!queue.messages_dlx && amount(queue.messages_dlx)],
      [
        'Dead letters from',
        sources.length > 0 && commaList(sources.map((name) => objectLink('queue', { ...queue, name }))),
      ],
    ]),
    session.current?.clustered &&
      !isReplicated &&
      queue.durable &&
      !queue.exclusive &&
      button('Replicate', replicate, { denied: lacks('administer') }),
  );
}

/** Links to the clients that hold the most messages. @param {Api.Queue} queue @param {Map<string, string>} names By connection. */
function holders({ consumer_details = [] }, names) {
  const holding = consumer_details.filter((it) => it.messages_unacknowledged);
  const links = [...Map.groupBy(holding, (it) => it.channel_details.connection_name ?? '')]
    .map(([name, consumers]) => ({
      name,
      held: consumers.reduce((sum, it) => sum + (it.messages_unacknowledged ?? 0), 0),
    }))
    .sort((left, right) => right.held - left.held)
    .map(({ name, held }) => [
      h('a', { href: objectHref('connection', { name }) }, named(names.get(name) || name)),
      ` (${number(held)})`,
    ]);
  return links.length > 0 && [' The unacknowledged messages are held by ', shortList(links), '.'];
}

/** @param {Api.Queue} queue @param {number} [lag] @returns {Parameters<typeof totals>[0]} */
const lengths = (queue, lag) =>
  queue.type === 'stream'
    ? [
        ['Messages', amount(queue.messages_ready)],
        ['First offset', amount(queue.first_offset)],
        ['Next offset', amount(queue.next_offset)],
        ['Largest lag', amount(lag)],
      ]
    : [
        ['Ready', amount(queue.messages_ready)],
        ['Unacknowledged', amount(queue.messages_unacknowledged)],
      ];

/**
 * @param {Api.Queue} queue @param {Poll<Api.Topology>} topology @param {ReturnType<typeof clientNames>} clients
 * @param {ReturnType<typeof lagHistory>} lagsOf
 */
function summary(queue, topology, clients, lagsOf) {
  const lags = queue.type === 'stream' ? lagsOf() : undefined;
  const { vhost, next_delivery_at: due } = queue;
  const next = !!due && caption(`next in ${duration(due - Date.now())}`);
  const centre = `queue:${queue.name}`;
  const note = h('a', { href: href(['topology'], { vhost, around: centre }) }, 'Show more');
  /** @type {Parameters<typeof totals>[0]} */
  const delayed = queue.messages_delayed ? [['Delayed', [amount(queue.messages_delayed), next]]] : [];
  return [
    totals([
      ...lengths(queue, lags?.at(-1)?.value),
      ...delayed,
      ['Oldest message', amount(queue.oldest_ready_since, age)],
      ['Consumers', amount(queue.consumers)],
    ]),
    trafficCharts(queue.message_stats, queue, lags),
    loaded(topology, (data) =>
      graph('Flow', clients.label(data), { centre, note, link: ({ kind, name }) => objectHref(kind, { vhost, name }) }),
    ),
    h('div.columns', {}, card('Recent publishers', publishers(queue)), storage(queue)),
  ];
}

/** @param {Api.Queue} queue */
function settings(queue) {
  const sourceOf = (/** @type {string} */ source) => {
    const name = { policy: queue.policy, operator_policy: queue.operator_policy }[source];
    return source === 'default'
      ? muted('Default')
      : [labelOf(source), ' ', name && objectLink('policy', { ...queue, name })];
  };
  return [
    card(
      'Settings in effect',
      table(queue.effective_settings ?? [], {
        label: 'Settings in effect',
        empty: 'The queue has no limits.',
        columns: [
          { title: 'Setting', kind: 'main', cell: ({ name }) => code(name) },
          { title: 'Value', cell: ({ value }) => (value === null ? muted('None') : code(plain(value) || '""')) },
          { title: 'Source', cell: ({ source }) => sourceOf(source) },
        ],
      }),
    ),
    card(
      'Declaration',
      facts([
        ['Type', queue.type],
        ['Durable', queue.durable ? 'Yes' : 'No'],
        ['Auto-delete', queue.auto_delete ? 'Yes' : 'No'],
        ['Exclusive to', queue.owner_pid_details && objectLink('connection', queue.owner_pid_details)],
        ['Arguments', code(pairs(queue.arguments))],
      ]),
    ),
  ];
}

/** @type {import('../../shell/pages.js').Page} */
export function page({ lifetime, object, findings }) {
  /** @returns {boolean} */
  const showsHolders = () => !!poll.data && isHeldUp(poll.data);
  /** @type {Poll<Api.Queue>} */
  const poll = new Poll(
    lifetime,
    () =>
      queueUrl(object) +
      queryString({ ...rangeQuery(), scope: (param('tab') === 'consumers' || showsHolders()) && 'cluster' }),
    EVERY.object,
  );
  /** @type {Poll<Api.Topology>} */
  const topology = new Poll(
    lifetime,
    () => !param('tab') && path`topology/${object.vhost}` + queryString({ around: `queue:${object.name}`, hops: 1 }),
  );
  /** @type {Poll<Api.Discards>} */
  const discards = new Poll(
    lifetime,
    () => !param('tab') && path`discards/${object.vhost}` + queryString({ queue: object.name }),
  );
  /** @type {Poll<Api.FairKeys>} */
  const keys = new Poll(lifetime, () => param('tab') === 'keys' && `${queueUrl(object)}/keys`);
  /** @type {Poll<Api.StreamOffsets>} */
  const readers = new Poll(lifetime, () => poll.data?.type === 'stream' && `${queueUrl(object)}/offsets`, EVERY.object);
  const lags = lagHistory(readers);
  const clients = clientNames(
    lifetime,
    () => !!poll.data?.consumers && (!param('tab') || showsHolders()) && object.vhost,
  );
  const browser = messageBrowser(lifetime, object, { isStream: () => poll.data?.type === 'stream' });
  const bindings = bindingsTab(lifetime, 'queue', object);
  const locked = () => poll.data?.exclusive && 'Only the connection that owns an exclusive queue can do this.';
  const actions = (/** @type {Api.Queue} */ queue) => [
    !param('tab') && rangeFilter(),
    button('Publish', () => publishToQueue(object, browser.reload), {
      denied: forbids('write', { ...object, name: '' }),
    }),
    button(queue.state === 'paused' ? 'Resume queue' : 'Pause queue', () => togglePause(queue), {
      denied: locked() || forbids('configure', object),
    }),
    param('tab') === 'settings' &&
      button('Edit arguments', () => editArguments(queue), { denied: locked() || forbids('configure', object) }),
    // The Messages tab has its own button, which respects the filter and the selection.
    param('tab') !== 'messages' &&
      queue.type !== 'stream' &&
      button('Purge', () => openTransfer('discard', [object], {}, browser.reload, 'Purge queue'), {
        kind: 'danger',
        denied: locked() || forbids('read', object),
      }),
    button('Delete queue', () => deleteQueues([object], () => go(href(['queues']))), {
      kind: 'danger',
      denied: locked() || forbids('configure', object),
    }),
  ];
  return () => {
    const own =
      findings.data?.items.filter(
        ({ object: { kind, vhost, name } }) =>
          kind === 'queue' && keyOf({ vhost: vhost ?? '', name }) === keyOf(object),
      ) ?? [];
    const noun = poll.data?.type === 'stream' ? 'Stream' : 'Queue';
    return [
      heading(named(object.name), [`${noun} in virtual host `, named(object.vhost)], poll.data && actions(poll.data)),
      loaded(poll, (queue) => [
        card('', [
          h(
            'p.diagnosis',
            {},
            diagnose(queue),
            describeLag(readers.data),
            showsHolders() && holders(queue, clients.byConnection()),
          ),
          own.length
            ? findingList(own, { isOnQueuePage: true })
            : queue.finding && status(queue.finding.severity, findingSummary(queue.finding)),
        ]),
        tabs({
          summary: () => [summary(queue, topology, clients, lags), discardsCard(discards)],
          messages: browser.view,
          ...('x-fair-key' in queue.arguments && { keys: () => keysTab(queue, keys) }),
          ...(queue.type === 'stream' && { readers: () => readersTab(queue, readers) }),
          consumers: () => card('', slicedTable(queue.consumer_details ?? [], consumerLayout('queue'))),
          bindings,
          settings: () => settings(queue),
        }),
      ]),
    ];
  };
}
