// The MQTT sessions of all nodes. Each links to its queue, whose deletion ends a stored session.

import { h } from '../lib/dom.js';
import { age, duration, plural } from '../lib/format.js';
import { Poll } from '../lib/poll.js';
import { labelOf } from '../lib/text.js';
import { inVhost, keyOf, objectHref, vhostTag } from '../ui/objects.js';
import {
  amount,
  caption,
  card,
  code,
  heading,
  muted,
  named,
  placeholder,
  row,
  shortList,
  status,
} from '../ui/parts.js';
import { nameFilter, numeric, pagedTable, pageQuery } from '../ui/table.js';

/** @param {Api.MqttSession} session */
const queueOf = ({ vhost, queue }) => ({ vhost, name: queue });

/** @param {Api.MqttSession} session */
const filtersOf = ({ filters }) =>
  filters.length ? shortList(filters.map(({ filter, qos }) => [code(filter), muted(` QoS ${qos}`)])) : muted('–');

/** @param {Api.MqttSession} session */
const expiryOf = ({ expiry_interval: seconds }) =>
  seconds === null ? 'Never' : seconds ? duration(1000 * seconds) : muted('–');

/** @type {import('../ui/table.js').Column<Api.MqttSession>[]} */
const COLUMNS = [
  {
    title: 'Status',
    sort: 'state',
    cell: ({ state, messages_dropped: dropped }) =>
      dropped
        ? status('warning', `${labelOf(state)}, has dropped messages`)
        : status(state === 'connected' ? 'ok' : 'idle', labelOf(state)),
  },
  {
    title: 'Client id',
    kind: 'main',
    sort: 'client_id',
    cell: (session) => [
      h('a', { href: objectHref('queue', queueOf(session)) }, named(session.client_id)),
      vhostTag(session),
    ],
  },
  { title: 'User', sort: 'user', cell: ({ user }) => (user ? named(user) : muted('–')) },
  { title: 'Kind', sort: 'kind', cell: ({ kind }) => labelOf(kind) },
  { title: 'Filters', cell: (session) => h('span', {}, filtersOf(session)) },
  numeric('Ready', (session) => amount(session.messages_ready), 'messages_ready'),
  numeric('Unacked', (session) => amount(session.messages_unacknowledged), 'messages_unacknowledged'),
  numeric('Dropped', (session) => amount(session.messages_dropped), 'messages_dropped'),
  numeric('Expiry', expiryOf, 'expiry_interval'),
  numeric('Offline for', (session) => amount(session.offline_since, age), 'offline_since'),
];

/** @type {import('../shell/pages.js').Page} */
export function page({ lifetime }) {
  /** @type {Poll<import('../lib/api.js').Paged<Api.MqttSession>>} */
  const sessions = new Poll(lifetime, () => inVhost('mqtt/sessions') + pageQuery({ sort: 'client_id' }));
  return () => [
    heading('MQTT sessions', plural(sessions.data?.filtered_count ?? 0, 'session')),
    row(nameFilter('Filter client ids')),
    card(
      '',
      pagedTable(sessions, {
        label: 'MQTT sessions',
        key: (session) => keyOf(queueOf(session)),
        columns: COLUMNS,
        empty: placeholder(
          'device',
          'There are no MQTT sessions',
          'A session appears here when its client subscribes, or asks the broker to store it.',
        ),
      }),
    ),
    !!sessions.data?.items.length &&
      caption('To end a stored session, open it and delete its queue. A temporary session ends with its connection.'),
  ];
}
