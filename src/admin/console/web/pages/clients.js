// Connections in groups, and the channels and consumers of one connection.

import { path, remove } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { age, bytes, dateTime, plain, plural } from '../lib/format.js';
import { EVERY, Poll } from '../lib/poll.js';
import { param, queryString, setParams } from '../lib/router.js';
import { rateOf } from '../lib/series.js';
import { lacks } from '../lib/session.js';
import { labelOf } from '../lib/text.js';
import { reportedName } from '../ui/client-names.js';
import { openAction } from '../ui/dialog.js';
import { Form } from '../ui/form.js';
import { icon } from '../ui/icons.js';
import { inVhost, shortNodeName, vhostTag } from '../ui/objects.js';
import {
  amount,
  button,
  caption,
  card,
  code,
  facts,
  heading,
  loaded,
  named,
  panel,
  placeholder,
  row,
  status,
} from '../ui/parts.js';
import { choiceFilter, nameFilter, noMatches, numeric, PAGE_SIZE, slicedTable, table } from '../ui/table.js';
import { consumerLayout, isStalled } from './queue/consumers.js';

/** A group, or one of its connections. @typedef {{name: string, isGroup: boolean, members: Api.Connection[]}} Line */

const FIELDS =
  'name,vhost,user,state,peer_host,peer_port,channels,connected_at,user_provided_name,client_properties.product,recv_oct_details,send_oct_details';
const CHANNEL_FIELDS = 'connection_details.name,messages_unacknowledged';
const CONSUMER_FIELDS = 'channel_details.connection_name,prefetch_count,messages_unacknowledged,ack_details';

/** @param {Api.Connection} connection */
const clientName = (connection) => reportedName(connection) || '(unnamed)';
/** @param {Api.Connection} connection */
const groupName = (connection) =>
  param('by') === 'user' ? connection.user : param('by') === 'host' ? connection.peer_host : clientName(connection);
/** @param {Api.Connection[]} connections */
const blocked = (connections) => connections.filter(({ state }) => state === 'blocked').length;

/** @param {Api.Connection[]} connections @param {Set<string>} expanded @returns {Line[]} */
function linesOf(connections, expanded) {
  const filter = param('name').toLowerCase();
  const matching = connections.filter((it) =>
    [it.name, it.user, clientName(it)].some((text) => text.toLowerCase().includes(filter)),
  );
  matching.sort((left, right) => blocked([right]) - blocked([left]) || groupName(left).localeCompare(groupName(right)));
  return [...Map.groupBy(matching, groupName)].flatMap(([name, members]) => [
    { name, isGroup: true, members },
    ...(expanded.has(name) ? members : []).map((it) => ({ name: it.name, isGroup: false, members: [it] })),
  ]);
}

/** @param {Set<string>} expanded @param {Api.Channel[]} channels @param {Api.Consumer[]} consumers @returns {import('../ui/table.js').Column<Line>[]} */
function columns(expanded, channels, consumers) {
  const channelsOf = Map.groupBy(channels, (it) => it.connection_details.name);
  const stalled = new Set(consumers.filter(isStalled).map((it) => it.channel_details.connection_name));
  /** @param {Api.Connection} connection */
  const held = ({ name }) => channelsOf.get(name)?.reduce((total, it) => total + it.messages_unacknowledged, 0) ?? 0;
  /** @param {Line} line @param {(connection: Api.Connection) => number} value */
  const sum = ({ members }, value) => members.reduce((total, it) => total + value(it), 0);
  const perSecond = (/** @type {number} */ value) => `${bytes(value)}/s`;
  /** @param {Line} line */
  const title = ({ name, isGroup, members: [first] }) =>
    isGroup
      ? button(
          [icon(expanded.has(name) ? 'down' : 'right'), named(name)],
          () => expanded.delete(name) || expanded.add(name),
          { kind: 'plain', expanded: expanded.has(name) },
        )
      : [
          button(`${first.peer_host}:${first.peer_port}`, () => setParams({ connection: name }), {
            kind: 'link nested',
          }),
          h('span.tag', { title: 'User' }, named(first.user)),
          vhostTag(first),
        ];
  return [
    { title: 'Client', kind: 'main', cell: title },
    {
      title: 'Status',
      cell: ({ members, isGroup }) =>
        blocked(members)
          ? status('critical', isGroup ? `${blocked(members)} blocked` : 'Blocked')
          : members.some(({ state }) => state === 'limited')
            ? status('warning', 'Rate limited')
            : members.some(({ name }) => stalled.has(name))
              ? status('warning', 'Prefetch full')
              : status('ok', labelOf(members[0].state)),
    },
    numeric('Connections', (line) => line.isGroup && amount(line.members.length)),
    numeric('Channels', (line) => amount(sum(line, (it) => it.channels))),
    numeric('Unacked', (line) => amount(sum(line, held))),
    numeric('From client', (line) =>
      amount(
        sum(line, (it) => rateOf(it.recv_oct_details)),
        perSecond,
      ),
    ),
    numeric('To client', (line) =>
      amount(
        sum(line, (it) => rateOf(it.send_oct_details)),
        perSecond,
      ),
    ),
    numeric('Age', (line) => age(line.members[0].connected_at)),
  ];
}

/** @param {Api.Connection} connection */
function closeConnection(connection) {
  const form = new Form({ reason: '' });
  openAction({
    title: 'Close connection',
    form,
    isDestructive: true,
    content: () => [
      h('p', {}, 'Its unacknowledged messages return to their queues, and its exclusive queues are deleted.'),
      form.input('reason', 'Reason', { required: true, hint: 'The client receives this text.' }),
    ],
    submit: `Close ${connection.peer_host}:${connection.peer_port}`,
    requests: () => [remove(path`connections/${connection.name}` + queryString(form.values))],
    success: 'Closed the connection.',
    done: () => setParams({ connection: null }),
  });
}

/** Returns the view of the panel. @param {AbortSignal} lifetime */
function connectionPanel(lifetime) {
  const url = (/** @type {string} */ rest) =>
    param('connection') && `${path`connections/${param('connection')}`}${rest}?scope=cluster`;
  /** @type {Poll<Api.Connection>} */
  const poll = new Poll(lifetime, () => url(''), EVERY.object);
  /** @type {Poll<Api.Channel[]>} */
  const channels = new Poll(lifetime, () => url('/channels'));
  /** @type {Poll<Api.Consumer[]>} */
  const consumers = new Poll(lifetime, () => !!poll.data && path`consumers/${poll.data.vhost}?scope=cluster`);
  /** @template T @param {T[]} items @param {import('../ui/table.js').Layout<T>} layout */
  const firstRows = (items, layout) => [
    h('h3', {}, layout.label),
    table(items.slice(0, PAGE_SIZE), layout),
    items.length > PAGE_SIZE && caption(`The first ${PAGE_SIZE} of ${items.length} are shown.`),
  ];
  return () =>
    panel(
      'Connection',
      param('connection'),
      () => setParams({ connection: null }),
      loaded(poll, (connection) => [
        row(
          button('Close connection', () => closeConnection(connection), {
            kind: 'danger',
            denied: lacks('close_connections'),
          }),
        ),
        facts([
          ['Client', named(clientName(connection))],
          ['Address', connection.name],
          ['User', named(connection.user)],
          ['Virtual host', named(connection.vhost)],
          ['Node', shortNodeName(connection.node)],
          ['Protocol', `${connection.protocol}, ${connection.ssl ? 'TLS' : 'unencrypted'}`],
          ['Heartbeat', connection.timeout ? `${connection.timeout} s` : 'Off'],
          ['Connected', dateTime(connection.connected_at)],
        ]),
        loaded(channels, (items) =>
          firstRows(items, {
            label: 'Channels',
            empty: 'There are no channels.',
            columns: [
              {
                title: 'Channel',
                kind: 'main',
                cell: (it) => [
                  `Channel ${it.number}`,
                  it.confirm && h('span.tag', {}, 'confirms'),
                  it.transactional && h('span.tag', {}, 'transactions'),
                ],
              },
              numeric('Prefetch', (it) => amount(it.prefetch_count)),
              numeric('Unacked', (it) => amount(it.messages_unacknowledged)),
              numeric('Unconfirmed', (it) => amount(it.messages_unconfirmed)),
            ],
          }),
        ),
        loaded(consumers, (items) =>
          firstRows(
            items.filter((it) => it.channel_details.connection_name === connection.name),
            consumerLayout('connection'),
          ),
        ),
        h(
          'details',
          {},
          h('summary', {}, 'Client properties'),
          facts(Object.entries(connection.client_properties).map(([name, value]) => [named(name), code(plain(value))])),
        ),
      ]),
    );
}

/** @type {import('../shell/pages.js').Page} */
export function page({ lifetime }) {
  const prefix = () => param('vhost') && path`vhosts/${param('vhost')}/`;
  const query = (/** @type {string} */ columns) => queryString({ scope: 'cluster', columns });
  /** @type {Poll<Api.Connection[]>} */
  const connections = new Poll(lifetime, () => `${prefix()}connections${query(FIELDS)}`);
  /** @type {Poll<Api.Channel[]>} */
  const channels = new Poll(lifetime, () => `${prefix()}channels${query(CHANNEL_FIELDS)}`);
  /** @type {Poll<Api.Consumer[]>} */
  const consumers = new Poll(lifetime, () => inVhost('consumers') + query(CONSUMER_FIELDS));
  /** @type {Set<string>} */
  const expanded = new Set();
  const detail = connectionPanel(lifetime);
  return () => [
    heading('Clients', plural(connections.data?.length ?? 0, 'connection')),
    row(
      nameFilter('Filter clients'),
      choiceFilter('Grouping', 'by', [
        ['', 'By client name'],
        ['user', 'By user'],
        ['host', 'By host'],
      ]),
    ),
    card(
      '',
      loaded(connections, (items) =>
        slicedTable(linesOf(items, expanded), {
          label: 'Clients',
          columns: columns(expanded, channels.data ?? [], consumers.data ?? []),
          isNested: ({ isGroup }) => !isGroup,
          key: ({ name, isGroup }) => `${isGroup} ${name}`,
          isSelected: ({ name }) => name === param('connection'),
          empty: items.length ? noMatches() : placeholder('client', 'No client is connected'),
        }),
      ),
    ),
    param('connection') && detail(),
  ];
}
