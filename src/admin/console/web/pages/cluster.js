// The nodes, whether each can be stopped, and the replicas of the groups.

import { post } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { bytes, dateTime, duration, plural } from '../lib/format.js';
import { EVERY, Poll } from '../lib/poll.js';
import { href } from '../lib/router.js';
import { lacks, session } from '../lib/session.js';
import { labelOf } from '../lib/text.js';
import { openAction } from '../ui/dialog.js';
import { resources } from '../ui/findings.js';
import { keyOf, objectLink, shortNodeName } from '../ui/objects.js';
import {
  amount,
  button,
  callout,
  card,
  facts,
  heading,
  loaded,
  muted,
  named,
  row,
  shortList,
  status,
} from '../ui/parts.js';
import { numeric, table } from '../ui/table.js';

/** @import {Child} from '../lib/dom.js' */

/** @param {string} title @param {string} effect @param {import('../lib/api.js').Request} request @param {Child} [warning] */
function clusterButton(title, effect, request, warning) {
  const ask = () =>
    openAction({
      title,
      submit: title,
      isDestructive: !!warning,
      content: () => [warning, h('p', {}, effect)],
      requests: () => [request],
      success: 'The cluster has accepted the request.',
    });
  return button(title, ask, { kind: warning ? 'danger' : '', denied: lacks('administer') });
}

/** @param {import('../ui/parts.js').Tone} tone @param {string} answer @param {Child} reason */
const verdict = (tone, answer, reason) => callout(tone, h('strong', {}, answer), h('p', {}, reason));

/** @param {Api.ClusterNode} member */
function canStop({ state, problem, can_stop, stop_blocker, local_durable_queues }) {
  const sentence = (/** @type {string} */ text) => `${text.charAt(0).toUpperCase()}${text.slice(1)}.`;
  if (state !== 'up') return verdict('critical', 'Unavailable', sentence(problem ?? `the node is ${state}`));
  if (!can_stop) return verdict('warning', 'Do not stop', sentence(stop_blocker ?? 'the cluster needs this node'));
  if (!local_durable_queues)
    return verdict(
      'ok',
      'Safe to stop',
      'Every durable queue stays available. Its clients must reconnect, and its transient queues are lost.',
    );
  return verdict('warning', 'Stopping interrupts queues', [
    'It has ',
    h('a', { href: href(['queues'], { type: 'local' }) }, plural(local_durable_queues, 'durable queue')),
    ' that no other node has. Transient messages in them are lost.',
  ]);
}

/** @param {Api.Node} [node] @returns {[string, Child][]} */
const nodeFacts = (node) => [
  ['Version', node?.version],
  ['Running for', node?.uptime && duration(node.uptime)],
  ['Connections', node?.sockets_used],
];

/**
 * @param {Api.ClusterNode} member @param {Api.Finding[]} findings
 * @param {import('../lib/api.js').Paged<Api.Queue>} [down] The unavailable queues of all nodes.
 * @returns {[string, Child][]}
 */
function outageFacts({ name, state }, findings, down) {
  if (state === 'up') return [];
  const isThisNode = (/** @type {string} */ node) => shortNodeName(node) === name;
  const finding = findings.find(({ code, object }) => code === 'node_away' && isThisNode(object.name));
  const links = (down?.items ?? [])
    .filter(({ node, members = [node] }) => members.some(isThisNode))
    .map((queue) => objectLink('queue', queue));
  const all = h('a.line', { href: href(['queues'], { finding: 'queue_down', vhost: null }) }, 'All unavailable queues');
  return [
    ['Unavailable since', finding && dateTime(finding.since)],
    // One page of a longer list would give a wrong count.
    ['Unavailable queues', down && down.page_count > 1 ? all : links.length > 0 && [shortList(links), all]],
  ];
}

/** @param {Api.ClusterNode} member @param {[string, Child][]} outage @param {Api.Node} [node] */
function memberCard(member, outage, node) {
  const { name, state, duty } = member;
  const action =
    duty === 'serving'
      ? state === 'up' &&
        clusterButton(
          `Drain ${name}`,
          'The node closes its connections, refuses new ones and hands over its leaderships until you resume it.',
          post('cluster/drain', { name }),
          !member.can_stop && [canStop(member), h('p', {}, 'Draining does not make this node safe to stop.')],
        )
      : clusterButton(
          `Resume ${name}`,
          'The node accepts clients and leads groups again.',
          post('cluster/resume', { name }),
        );
  return card(
    named(name),
    [
      canStop(member),
      member.configuration_differs?.length > 0 &&
        callout('warning', `Its configuration differs in: ${member.configuration_differs.join(', ')}`),
      node && resources(node),
      facts([
        ...outage,
        ...nodeFacts(node),
        ['Address', member.address],
        ['Zone', member.zone],
        ['Leads', `${member.leaderships} of ${plural(member.replicas, 'group')}`],
      ]),
      row(action),
    ],
    state !== 'up'
      ? status('critical', labelOf(state))
      : duty === 'serving'
        ? status('ok', 'Up')
        : status('warning', labelOf(duty)),
  );
}

/** @param {Api.Group} group @param {string} node */
function replicaState({ replicas, leader }, node) {
  const replica = replicas.find((it) => it.node === node);
  if (!replica) return muted('–');
  if (!replica.online || replica.damaged) return status('critical', replica.online ? 'Damaged' : 'Offline');
  if (leader === null) return status('critical', 'No leader');
  if (node === leader) return status('ok', h('strong', {}, 'Leader'));
  if (replica.current) return status('ok', 'In sync');
  return status('warning', replica.needs_snapshot ? 'Needs a snapshot' : `${bytes(replica.behind_bytes ?? 0)} behind`);
}

/** @param {Api.Cluster} cluster */
const groups = (cluster) =>
  card(
    'Replication',
    table(cluster.groups, {
      label: 'Groups',
      empty: 'No queue is replicated. Replication needs at least three nodes.',
      columns: [
        {
          title: 'Group',
          kind: 'main',
          cell: ({ id, queues }) => [`Group ${id} `, muted(`· ${plural(queues, 'queue')}`)],
        },
        ...cluster.nodes.map(({ name }) => ({
          title: name,
          cell: (/** @type {Api.Group} */ group) => replicaState(group, name),
        })),
      ],
    }),
    cluster.groups.length > 0 &&
      clusterButton(
        'Rebalance leaders',
        'Each group is handed to its preferred node. Clients stay connected.',
        post('rebalance/queues'),
      ),
  );

/** @param {Api.QueueMove[]} items */
const moves = (items) =>
  card(
    'Queues being replicated',
    table(items, {
      label: 'Moves',
      key: keyOf,
      columns: [
        { title: 'Queue', kind: 'main', cell: (move) => objectLink('queue', move) },
        { title: 'Status', cell: ({ phase, problem }) => (problem ? status('warning', problem) : labelOf(phase)) },
        numeric('Messages copied', ({ copied }) => amount(copied)),
      ],
    }),
  );

/** @param {Api.Node} node */
const singleBroker = (node) =>
  card(
    named(shortNodeName(node.name)),
    [
      verdict(
        'idle',
        'Stopping interrupts all clients',
        node.type === 'disc'
          ? 'This is the only node. Persistent messages in durable queues survive a restart. All other messages, and all transient queues, are lost.'
          : 'This is the only node, and it stores nothing on disk. All messages are lost.',
      ),
      resources(node),
      facts(nodeFacts(node)),
    ],
    status('ok', 'Up'),
  );

/** @type {import('../shell/pages.js').Page} */
export function page({ lifetime, findings }) {
  const isClustered = !!session.current?.clustered;
  /** @type {Poll<Api.Node[]>} */
  const nodes = new Poll(lifetime, () => 'nodes?scope=cluster');
  /** @type {Poll<Api.Cluster>} */
  const poll = new Poll(lifetime, () => isClustered && 'cluster', EVERY.object);
  /** @type {Poll<import('../lib/api.js').Paged<Api.Queue>>} */
  const down = new Poll(
    lifetime,
    () =>
      !!poll.data?.nodes.some(({ state }) => state !== 'up') &&
      'queues?finding=queue_down&page=1&page_size=500&columns=name,vhost,node,members',
  );
  if (!isClustered)
    return () => [
      heading('Cluster', 'This broker is not part of a cluster.'),
      h(
        'div.narrow',
        {},
        loaded(nodes, (all) => all.map(singleBroker)),
      ),
    ];
  return () => [
    heading('Cluster', 'Each answer applies to stopping one node at a time.'),
    loaded(poll, (cluster) => [
      !cluster.has_majority &&
        callout('critical', `Node ${cluster.name}, which supplied this view, cannot reach a majority of the cluster.`),
      cluster.format_waits_for.length > 0 &&
        callout('idle', `New features wait for the upgrade of: ${cluster.format_waits_for.join(', ')}`),
      h(
        'div.columns.nodes',
        {},
        cluster.nodes.map((member) =>
          memberCard(
            member,
            outageFacts(member, findings.data?.items ?? [], down.data),
            nodes.data?.find(({ name }) => shortNodeName(name) === member.name),
          ),
        ),
      ),
      groups(cluster),
      cluster.moves.length > 0 && moves(cluster.moves),
    ]),
  ];
}
