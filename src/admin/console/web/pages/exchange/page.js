// One exchange: its routes, bindings and traffic.

import { h } from '../../lib/dom.js';
import { pairs, rate } from '../../lib/format.js';
import { EVERY, Poll } from '../../lib/poll.js';
import { go, href, queryString } from '../../lib/router.js';
import { rates } from '../../lib/series.js';
import { forbids } from '../../lib/session.js';
import { chart, rangeFilter, rangeQuery } from '../../ui/chart.js';
import { previewDeletion } from '../../ui/preview.js';
import { exchangeUrl, objectLink } from '../../ui/objects.js';
import { button, card, code, facts, heading, loaded, named, row, tabs } from '../../ui/parts.js';
import { featuresOf, isBuiltIn } from '../exchanges.js';
import { bindingsTab } from './bindings.js';
import { routeTab } from './route.js';
import { WATCHABLE_TYPES, watchTab } from './watch.js';

/** @param {Api.Exchange} exchange */
function details(exchange) {
  const { message_stats: stats, policy, vhost } = exchange;
  return [
    row(rangeFilter()),
    h(
      'div.columns',
      {},
      chart(
        'Messages per second',
        [
          { label: 'In', points: rates(stats?.publish_in_details) },
          { label: 'Routed', points: rates(stats?.publish_out_details) },
          { label: 'Dropped', points: rates(stats?.drop_unroutable_details) },
        ],
        rate,
      ),
      card(
        'Declaration',
        facts([
          ['Type', exchange.type],
          ['Features', featuresOf(exchange)],
          ['Arguments', code(pairs(exchange.arguments))],
          ['Policy', policy && objectLink('policy', { vhost, name: policy })],
        ]),
      ),
    ),
  ];
}

/** @type {import('../../shell/pages.js').Page} */
export function page({ lifetime, object }) {
  const [vhost, name] = [object.vhost, object.name === 'amq.default' ? '' : object.name];
  const url = exchangeUrl(object);
  /** @type {Poll<Api.Exchange>} */
  const poll = new Poll(lifetime, () => url + queryString(rangeQuery()), EVERY.object);
  const [route, bindings, watch] = [
    routeTab(lifetime, { vhost, name }),
    bindingsTab(lifetime, 'exchange', object),
    watchTab(lifetime, object),
  ];
  const confirm = () =>
    previewDeletion('exchange', name, url, 'Its bindings are deleted too, and publishing to it will fail.', {
      done: () => go(href(['exchanges'])),
    });
  return () => [
    heading(
      named(name || '(default)'),
      ['Exchange ', poll.data && `of type ${poll.data.type} `, 'in virtual host ', named(vhost)],
      poll.data &&
        name && [
          h('a', { href: href(['topology'], { vhost, around: `exchange:${name}` }) }, 'Show in topology'),
          button('Delete', confirm, {
            kind: 'danger',
            denied: isBuiltIn(object) ? 'Built-in exchanges cannot be deleted.' : forbids('configure', object),
          }),
        ],
    ),
    loaded(poll, (exchange) =>
      tabs({
        route,
        ...(name && { bindings }),
        ...(name && WATCHABLE_TYPES.includes(exchange.type) && { watch }),
        details: () => details(exchange),
      }),
    ),
  ];
}
