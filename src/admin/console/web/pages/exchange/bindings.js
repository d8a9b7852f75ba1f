// The bindings of a queue or an exchange.

import { path, post, remove } from '../../lib/api.js';
import { h } from '../../lib/dom.js';
import { pairs } from '../../lib/format.js';
import { Poll } from '../../lib/poll.js';
import { param } from '../../lib/router.js';
import { forbids } from '../../lib/session.js';
import { openAction } from '../../ui/dialog.js';
import { Entries } from '../../ui/entries.js';
import { Form, fields } from '../../ui/form.js';
import { exchangeUrl, objectLink, queueUrl, suggestNames } from '../../ui/objects.js';
import { button, card, code } from '../../ui/parts.js';
import { openWithPreview } from '../../ui/preview.js';
import { choiceFilter, pagedTable, pageQuery } from '../../ui/table.js';

/** @import {Named} from '../../ui/objects.js' */

/** @param {{vhost: string, source: string, destination_type: string, destination: string}} binding */
export const bindingsUrl = ({ vhost, source, destination_type, destination }) =>
  path`bindings/${vhost}/e/${source}/` + destination_type[0] + path`/${destination}`;

/** The broker has already encoded the key. @param {Api.Binding} binding */
const urlOf = (binding) => `${bindingsUrl(binding)}/~${binding.properties_key}`;

/** @param {'queue' | 'exchange'} kind @param {Named} object */
function addBinding(kind, { vhost, name }) {
  const lifetime = new AbortController();
  const isQueue = kind === 'queue';
  const form = new Form({
    source: isQueue ? '' : name,
    destination_type: 'queue',
    destination: isQueue ? name : '',
    routing_key: '',
  });
  const { values } = form;
  const names = suggestNames(lifetime.signal, () =>
    isQueue ? ['exchanges', vhost, values.source] : [`${values.destination_type}s`, vhost, values.destination],
  );
  const entries = Entries.ofJson('argument', { 'x-match': 'string' });
  openAction({
    title: 'Add binding',
    form,
    lifetime,
    content: () => [
      isQueue
        ? form.input('source', 'From exchange', { required: true, suggestions: names() })
        : fields(
            form.input('destination', 'Destination', { required: true, suggestions: names() }),
            form.select('destination_type', 'Kind', ['queue', 'exchange']),
          ),
      form.input('routing_key', 'Binding key', {
        hint: 'In a topic exchange, * stands for one word and # for any number of words.',
      }),
      entries.view(),
    ],
    submit: 'Add binding',
    requests: () => [
      post(bindingsUrl({ vhost, ...values }), { routing_key: values.routing_key, arguments: entries.value() }),
    ],
    success: 'Added the binding.',
  });
}

/** @param {Api.Binding} binding */
function unbindButton(binding) {
  const { vhost, source, destination, routing_key } = binding;
  const unbind = () =>
    openWithPreview(
      {
        title: 'Delete binding',
        isDestructive: true,
        content: () =>
          h(
            'p',
            {},
            code(source),
            ' will no longer route to ',
            code(destination),
            ' by the key ',
            code(routing_key || '""'),
            '.',
          ),
        submit: `Unbind ${destination}`,
        requests: () => [remove(urlOf(binding))],
        success: 'Deleted the binding.',
      },
      { hasNoInput: true },
    );
  return button('Unbind', unbind, {
    kind: 'danger',
    label: `Unbind ${routing_key} from ${source} to ${destination}`,
    denied: forbids('read', { vhost, name: source }) || forbids('write', { vhost, name: destination }),
  });
}

/** Returns the view of the tab. @param {AbortSignal} lifetime @param {'queue' | 'exchange'} kind @param {Named} object */
export function bindingsTab(lifetime, kind, object) {
  const isQueue = kind === 'queue';
  const url = () =>
    isQueue
      ? `${queueUrl(object)}/bindings`
      : `${exchangeUrl(object)}/bindings/${param('incoming') ? 'destination' : 'source'}`;
  /** @type {Poll<import('../../lib/api.js').Paged<Api.Binding>>} */
  const bindings = new Poll(lifetime, () => param('tab') === 'bindings' && url() + pageQuery());
  return () =>
    card(
      'Bindings',
      pagedTable(bindings, {
        label: 'Bindings',
        key: urlOf,
        empty: isQueue
          ? 'There are no bindings. The default exchange routes to this queue by its name.'
          : 'There are no bindings.',
        columns: [
          isQueue || param('incoming')
            ? {
                title: 'From exchange',
                kind: 'main',
                cell: ({ vhost, source }) => objectLink('exchange', { vhost, name: source }),
              }
            : {
                title: 'To',
                kind: 'main',
                cell: ({ vhost, destination, destination_type }) => [
                  objectLink(destination_type, { vhost, name: destination }),
                  h('span.tag', {}, destination_type),
                ],
              },
          { title: 'Key', cell: (binding) => code(binding.routing_key) },
          { title: 'Arguments', cell: (binding) => code(pairs(binding.arguments)) },
          { title: 'Actions', kind: 'actions', cell: unbindButton },
        ],
      }),
      !isQueue &&
        choiceFilter('Direction', 'incoming', [
          ['', 'From this exchange'],
          ['true', 'To this exchange'],
        ]),
      button('Add binding', () => addBinding(kind, object), { denied: forbids(isQueue ? 'write' : 'read', object) }),
    );
}
