// Explains where a message would go while the user types its routing key and headers.

import { messageOf, post } from '../../lib/api.js';
import { h } from '../../lib/dom.js';
import { pairs, plural } from '../../lib/format.js';
import { Poll } from '../../lib/poll.js';
import { param, setParams } from '../../lib/router.js';
import { forbids } from '../../lib/session.js';
import { Form } from '../../ui/form.js';
import { exchangeUrl, objectLink } from '../../ui/objects.js';
import {
  button,
  callout,
  caption,
  card,
  code,
  commaList,
  loaded,
  muted,
  named,
  noPermission,
  status,
} from '../../ui/parts.js';
import { table } from '../../ui/table.js';
import { Draft } from './draft.js';

const QUEUES_NAMED = 20;

/** @param {string} vhost @param {Api.RouteStep} step @param {number} index */
function stepCard(vhost, { exchange, type, via, from, note, bindings, omitted }, index) {
  const origin = from !== null && [via === 'alternate' ? ', the alternate exchange of ' : ', bound to ', named(from)];
  return card(
    [`${index + 1}. `, named(exchange || '(default)'), muted(` ${type ?? ''}`, origin)],
    [
      note && h('p.muted', {}, note),
      table(bindings, {
        label: `Step ${index + 1}`,
        isSelected: ({ matched }) => matched,
        empty: !note && 'This exchange has no bindings.',
        columns: [
          {
            title: 'Result',
            cell: ({ matched }) => (matched ? status('ok', h('strong', {}, 'Match')) : status('idle', 'No match')),
          },
          {
            title: 'Binding',
            cell: (binding) => code([binding.routing_key, pairs(binding.arguments)].filter(Boolean).join(' ')),
          },
          {
            title: 'Destination',
            kind: 'main',
            cell: ({ destination, destination_type }) => [
              objectLink(destination_type, { vhost, name: destination }),
              h('span.tag', {}, destination_type),
            ],
          },
        ],
      }),
      omitted > 0 && caption(`Not shown: ${plural(omitted, 'binding')}`),
    ],
  );
}

/** @param {string} vhost @param {Api.Reached} reached */
const explanation = (vhost, { queues, steps }) => [
  queues.length
    ? callout(
        'ok',
        h('strong', {}, `Reaches ${plural(queues.length, 'queue')}: `),
        commaList(queues.slice(0, QUEUES_NAMED).map((name) => objectLink('queue', { vhost, name }))),
        queues.length > QUEUES_NAMED && ' and others',
      )
    : callout(
        param('key') ? 'warning' : 'idle',
        h('strong', {}, 'Reaches no queue. '),
        'The message would be dropped, or returned if it is mandatory.',
      ),
  steps?.map((step, index) => stepCard(vhost, step, index)),
];

/** Returns the view of the tab. @param {AbortSignal} lifetime @param {import('../../ui/objects.js').Named} exchange */
export function routeTab(lifetime, exchange) {
  const [form, draft] = [new Form({ key: '' }), new Draft()];
  /** The request, or what is wrong with the headers. */
  const request = () => {
    try {
      return post(`${exchangeUrl(exchange)}/route`, {
        routing_key: param('key'),
        headers: draft.headers.value(),
        typed: true,
        explain: true,
      });
    } catch (error) {
      return messageOf(error);
    }
  };
  /** @type {Poll<Api.Reached>} */
  const route = new Poll(
    lifetime,
    () => !param('tab') && !forbids('write', exchange) && typeof request() !== 'string' && request(),
  );
  return () => {
    if (forbids('write', exchange)) return card('', noPermission(forbids('write', exchange)));
    form.values.key = param('key');
    const wanted = request();
    const problem = typeof wanted === 'string' ? wanted : route.error?.status === 400 && route.error.message;
    return [
      card(
        'Where would this message go?',
        [
          form.input('key', 'Routing key', {
            oninput: () => setParams(form.values),
            hint: 'The route updates as you type. Nothing is published.',
          }),
          draft.headers.view(),
        ],
        button('Publish', () => draft.publish(exchange, param('key'))),
      ),
      problem ? callout('warning', problem) : loaded(route, (reached) => explanation(exchange.vhost, reached)),
    ];
  };
}
