// The names of the clients and bridges behind consumers, which the API identifies only by their connections.

import { path } from '../lib/api.js';
import { plain } from '../lib/format.js';
import { EVERY, Poll } from '../lib/poll.js';

/** The name that a client has reported, or an empty string. @param {Api.Connection} connection */
export const reportedName = (connection) =>
  plain(connection.user_provided_name || connection.client_properties?.product || '');

/** Splits a bridge's `source` or `target`. Returns null if that end is on another broker. @param {string} end */
export function localEnd(end) {
  const parts = /^(.*) at amqp:\/\/\/(\S*)$/s.exec(end);
  return parts && { object: parts[1], vhost: decodeURIComponent(parts[2]) };
}

/**
 * Polls the lists that hold the names. They cover a whole virtual host, so they are polled rarely.
 * @param {AbortSignal} lifetime @param {() => string | false} vhost Returns false while no names are needed.
 */
export function clientNames(lifetime, vhost) {
  /** @template T @param {(vhost: string) => string} url @returns {Poll<T[]>} */
  const list = (url) => new Poll(lifetime, () => !!vhost() && url(String(vhost())), EVERY.rarely);
  /** @type {Poll<Api.Connection[]>} */
  const connections = list(
    (name) => path`vhosts/${name}/connections?scope=cluster&columns=name,user_provided_name,client_properties.product`,
  );
  /** @type {Poll<Api.Consumer[]>} */
  const consumers = list(
    (name) => path`consumers/${name}?scope=cluster&columns=queue.name,channel_details.connection_name`,
  );
  /** @type {Poll<Api.Bridge[]>} */
  const bridges = list((name) => path`bridges/${name}?columns=name,source,state`);

  const byConnection = () => new Map(connections.data?.map((it) => [it.name, reportedName(it)]));

  /** @param {string} queue */
  const bridgesFrom = (queue) =>
    (bridges.data ?? []).filter(({ source, state }) => {
      const end = ['running', 'blocked', 'limited'].includes(state) && localEnd(source ?? '');
      return end && end.vhost === vhost() && end.object === `queue '${queue}'`;
    });

  /** Names the consumer nodes of a graph, where the user may see their clients. @param {Api.Topology} topology @returns {Api.Topology} */
  function label(topology) {
    const [clients, byQueue] = [byConnection(), Map.groupBy(consumers.data ?? [], ({ queue }) => queue.name)];
    const nodes = topology.nodes.map((node) => {
      if (node.kind !== 'consumer') return node;
      const queue = node.id.slice('consumer:'.length);
      const bridgeNames = bridgesFrom(queue).map(({ name }) => name);
      const others = (byQueue.get(queue) ?? []).map((it) => clients.get(it.channel_details.connection_name ?? ''));
      const name = [...new Set([...others, ...bridgeNames])].filter(Boolean).sort().join(', ');
      return name ? { ...node, name, type: bridgeNames.length === node.count ? 'bridge' : 'consumer' } : node;
    });
    return { ...topology, nodes };
  }

  return { byConnection, label };
}
