// Where the broker's objects are, in the console and in the API.

import { path } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { EVERY, Poll } from '../lib/poll.js';
import { href, param, queryString } from '../lib/router.js';
import { session } from '../lib/session.js';
import { named } from './parts.js';

/** @typedef {{vhost: string, name: string}} Named */

/** @param {Named} queue */
export const queueUrl = ({ vhost, name }) => path`queues/${vhost}/${name}`;
/** @param {Named} exchange */
export const exchangeUrl = ({ vhost, name }) => path`exchanges/${vhost}/${name || 'amq.default'}`;
/** The URL of a list, limited to the selected virtual host. @param {string} list */
export const inVhost = (list) => (param('vhost') ? list + path`/${param('vhost')}` : list);
/** The virtual host for something that needs exactly one. */
export const defaultVhost = () => param('vhost') || (session.vhosts.includes('/') ? '/' : (session.vhosts[0] ?? '/'));
/** @param {Named} object */
export const keyOf = ({ vhost, name }) => JSON.stringify([vhost, name]);
/** A node's name as the cluster's configuration has it. @param {string} name */
export const shortNodeName = (name) => name.replace(/^fairlead@/, '');

/** @param {string} kind @param {{vhost?: string | null, name: string}} object */
export function objectHref(kind, { vhost, name }) {
  switch (kind) {
    case 'queue':
    case 'exchange':
      return href([`${kind}s`, vhost ?? '/', name || 'amq.default']);
    case 'connection':
      return href(['clients'], { connection: name });
    case 'vhost':
      return href(['queues'], { vhost: name });
    case 'user':
      return href(['access'], { name });
    case 'policy':
      return href(['policies'], { vhost });
    case 'bridge':
      return href(['bridges'], { vhost, name });
    default:
      return href(['cluster']);
  }
}

/** @param {string} kind @param {{vhost?: string | null, name: string}} object */
export const objectLink = (kind, object) =>
  h(
    'a',
    { href: objectHref(kind, object) },
    named(kind === 'node' ? shortNodeName(object.name) : object.name || '(default)'),
  );

/** Names an object's virtual host where several are listed together. @param {{vhost?: string | null}} object */
export const vhostTag = ({ vhost }) =>
  vhost &&
  vhost !== '/' &&
  !param('vhost') &&
  session.vhosts.length > 1 &&
  h('span.tag', { title: 'Virtual host' }, named(vhost));

/**
 * Completes a name while the user types it.
 * @param {AbortSignal} lifetime @param {() => [list: string, vhost: string, typed: string] | false} describe
 */
export function suggestNames(lifetime, describe) {
  const url = () => {
    const [list, vhost = '', name] = describe() || [];
    return !!list && list + path`/${vhost}` + queryString({ page: 1, page_size: 20, name, columns: 'name' });
  };
  /** @type {Poll<import('../lib/api.js').Paged<Named>>} */
  const names = new Poll(lifetime, url, EVERY.once);
  return () => names.data?.items.map(({ name }) => name).filter(Boolean) ?? [];
}
