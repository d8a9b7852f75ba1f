// Tests a permission, and lists recent refusals.

import { path, post } from '../../lib/api.js';
import { h } from '../../lib/dom.js';
import { dateTime, pairs } from '../../lib/format.js';
import { EVERY, Poll } from '../../lib/poll.js';
import { param, queryString } from '../../lib/router.js';
import { session } from '../../lib/session.js';
import { Form, fields, formElement } from '../../ui/form.js';
import { defaultVhost } from '../../ui/objects.js';
import { callout, caption, card, code, loaded, named } from '../../ui/parts.js';
import { choiceFilter, slicedTable } from '../../ui/table.js';

/** @param {Api.PermissionCheck} check */
const decision = ({ allowed, rule, explanation }) =>
  callout(
    allowed ? 'ok' : 'critical',
    h('strong', {}, allowed ? 'Allowed. ' : 'Refused. '),
    explanation,
    rule !== null && h('p', {}, 'Deciding rule: ', code(rule || '""')),
  );

/** @param {AbortSignal} lifetime */
export function refusalsTab(lifetime) {
  const form = new Form({ user: '', vhost: defaultVhost(), action: 'read', name: '', routing_key: '' });
  let tested = '';
  const isTested = () => param('tab') === 'refusals' && tested === JSON.stringify(form.values);
  const request = () => {
    const { user, vhost, action, name, routing_key } = form.values;
    return (
      isTested() &&
      post(path`permissions/${vhost}/${user}/check`, { action, name, routing_key: routing_key || undefined })
    );
  };
  /** @type {Poll<Api.PermissionCheck>} */
  const check = new Poll(lifetime, request, EVERY.list);
  /** @type {Poll<Api.Event[]>} */
  const events = new Poll(
    lifetime,
    () => param('tab') === 'refusals' && `events${queryString({ refused: !param('all') })}`,
  );
  return () => [
    card(
      'Test a permission',
      formElement(
        () => {
          tested = JSON.stringify(form.values);
        },
        fields(
          form.input('user', 'User', { required: true }),
          form.select('vhost', 'Virtual host', session.vhosts),
          form.select('action', 'Action', ['read', 'write', 'configure']),
          form.input('name', 'Queue or exchange', { required: true }),
          form.input('routing_key', 'Routing key', { placeholder: 'Optional' }),
          h('button.primary', {}, 'Test'),
        ),
        isTested() && h('div', { role: 'status' }, loaded(check, decision)),
      ),
    ),
    card(
      param('all') ? 'Recent events' : 'Recent refusals',
      loaded(events, (items) =>
        slicedTable(items, {
          label: 'Events',
          key: (event) => JSON.stringify(event),
          empty: 'Nothing has been recorded since the broker started.',
          columns: [
            {
              title: 'Event',
              kind: 'main',
              cell: ({ message, fields: { audit: _, ...details } }) => [message, caption(pairs(details))],
            },
            { title: 'User', cell: ({ user }) => named(user ?? '') },
            { title: 'Time', kind: 'number', cell: ({ time }) => dateTime(time) },
          ],
        }),
      ),
      choiceFilter('Events', 'all', [
        ['', 'Refusals only'],
        ['true', 'All events'],
      ]),
    ),
  ];
}
