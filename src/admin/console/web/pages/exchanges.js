// The list of exchanges.

import { put } from '../lib/api.js';
import { number, rate } from '../lib/format.js';
import { EVERY, Poll } from '../lib/poll.js';
import { go } from '../lib/router.js';
import { rateOf } from '../lib/series.js';
import { lacks, session } from '../lib/session.js';
import { openAction } from '../ui/dialog.js';
import { Entries } from '../ui/entries.js';
import { Form, fields } from '../ui/form.js';
import { defaultVhost, exchangeUrl, inVhost, keyOf, objectHref, objectLink, vhostTag } from '../ui/objects.js';
import { amount, button, card, heading, muted, row, status } from '../ui/parts.js';
import { nameFilter, numeric, pagedTable, pageQuery } from '../ui/table.js';

/** @param {Api.Exchange} exchange */
export const featuresOf = ({ durable, auto_delete, internal }) =>
  [durable ? 'Durable' : 'Transient', auto_delete && 'auto-delete', internal && 'internal'].filter(Boolean).join(', ');

/** @param {{name: string}} exchange */
export const isBuiltIn = ({ name }) => /^($|amq\.|qmf\.default\.|qpid\.management$)/.test(name);

export function addExchange() {
  const lifetime = new AbortController();
  /** @type {Poll<Api.Overview>} */
  const overview = new Poll(lifetime.signal, () => 'overview?columns=exchange_types', EVERY.once);
  const form = new Form({
    name: '',
    vhost: defaultVhost(),
    type: 'direct',
    durable: 'on',
    auto_delete: '',
    internal: '',
  });
  const { values } = form;
  const entries = Entries.ofJson('argument', { 'alternate-exchange': 'string', 'x-delayed-type': 'string' });
  openAction({
    title: 'Add exchange',
    createsOnly: true,
    form,
    lifetime,
    content: () => [
      form.input('name', 'Name', { required: true }),
      fields(
        form.select('type', 'Type', overview.data?.exchange_types.map(({ name }) => name) ?? [values.type]),
        form.select('vhost', 'Virtual host', session.vhosts),
      ),
      form.checkbox('durable', 'Durable: it survives a restart'),
      form.checkbox('auto_delete', 'Delete it with its last binding'),
      form.checkbox('internal', 'Internal: clients cannot publish to it'),
      entries.view(),
    ],
    submit: 'Add exchange',
    requests: () => [
      put(exchangeUrl(values), {
        type: values.type,
        durable: !!values.durable,
        auto_delete: !!values.auto_delete,
        internal: !!values.internal,
        arguments: entries.value(),
      }),
    ],
    success: 'Added the exchange.',
    done: () => go(objectHref('exchange', values)),
  });
}

/** @type {import('../shell/pages.js').Page} */
export function page({ lifetime }) {
  /** @type {Poll<import('../lib/api.js').Paged<Api.Exchange>>} */
  const exchanges = new Poll(lifetime, () => inVhost('exchanges') + pageQuery());
  return () => [
    heading(
      'Exchanges',
      'Open an exchange to see where a message would go.',
      button('Add exchange', addExchange, { kind: 'primary', denied: lacks('manage') }),
    ),
    row(nameFilter('Filter exchanges')),
    card(
      '',
      pagedTable(exchanges, {
        label: 'Exchanges',
        key: keyOf,
        isMinor: isBuiltIn,
        empty: 'You have access to no virtual host.',
        columns: [
          {
            title: 'Name',
            kind: 'main',
            sort: 'name',
            cell: (exchange) => [objectLink('exchange', exchange), vhostTag(exchange)],
          },
          { title: 'Type', sort: 'type', cell: ({ type }) => type },
          { title: 'Features', cell: (exchange) => muted(featuresOf(exchange)) },
          numeric(
            'In',
            ({ message_stats }) => amount(rateOf(message_stats?.publish_in_details), rate),
            'message_stats.publish_in_details.rate',
          ),
          numeric(
            'Routed',
            ({ message_stats }) => amount(rateOf(message_stats?.publish_out_details), rate),
            'message_stats.publish_out_details.rate',
          ),
          numeric(
            'Dropped',
            ({ message_stats: { drop_unroutable = 0, drop_unroutable_details } = {} }) =>
              rateOf(drop_unroutable_details) ? status('warning', number(drop_unroutable)) : amount(drop_unroutable),
            'message_stats.drop_unroutable',
          ),
        ],
      }),
    ),
  ];
}
