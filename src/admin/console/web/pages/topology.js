// How a virtual host is wired.

import { path } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { Poll } from '../lib/poll.js';
import { go, href, param, queryString } from '../lib/router.js';
import { clientNames } from '../ui/client-names.js';
import { Form, fields, formElement } from '../ui/form.js';
import { graph } from '../ui/graph.js';
import { defaultVhost, objectHref, suggestNames } from '../ui/objects.js';
import { callout, caption, card, heading, loaded, named, placeholder } from '../ui/parts.js';
import { choiceFilter } from '../ui/table.js';

/** @param {{kind: string, name: string}} node */
const centredOn = ({ kind, name }) => href(['topology'], { around: `${kind}:${name}`, hops: param('hops') });

/** @param {Api.Topology} topology */
function wiring(topology) {
  if (!topology.nodes.length)
    return card(
      '',
      placeholder('topology', 'Nothing is wired yet', 'Queues, exchanges and their bindings appear here.'),
    );
  const centre = param('around');
  const [kind, ...name] = centre.split(':');
  const note =
    centre && h('a', { href: objectHref(kind, { vhost: defaultVhost(), name: name.join(':') }) }, `Open this ${kind}`);
  return [
    topology.truncated &&
      callout('idle', 'Only a part is shown. Centre the graph on an object to see its surroundings.'),
    graph('Wiring', topology, { centre, note, link: centredOn }),
    caption('Select an object to centre the graph on it. Dashed lines lead to dead-letter and alternate exchanges.'),
  ];
}

/** @type {import('../shell/pages.js').Page} */
export function page({ lifetime }) {
  /** @type {Poll<Api.Topology>} */
  const topology = new Poll(
    lifetime,
    () => path`topology/${defaultVhost()}` + queryString({ around: param('around'), hops: param('hops') }),
  );
  const clients = clientNames(
    lifetime,
    () => !!topology.data?.nodes.some(({ kind }) => kind === 'consumer') && defaultVhost(),
  );
  const form = new Form({ kind: 'queue', name: '' });
  const names = suggestNames(lifetime, () => [`${form.values.kind}s`, defaultVhost(), form.values.name]);
  return () => [
    heading(
      'Topology',
      ['Virtual host ', named(defaultVhost())],
      param('around') && [
        h('a', { href: href(['topology']) }, 'Show everything'),
        choiceFilter('Distance', 'hops', [
          ['1', '1 hop'],
          ['', '2 hops'],
          ['3', '3 hops'],
        ]),
      ],
    ),
    h(
      'div.narrow',
      {},
      formElement(
        () => go(centredOn(form.values)),
        fields(
          form.select('kind', 'Centre on', [
            ['queue', 'Queue'],
            ['exchange', 'Exchange'],
          ]),
          form.input('name', 'Name', { required: true, suggestions: names() }),
          h('button', {}, 'Show'),
        ),
      ),
    ),
    loaded(topology, (data) => wiring(clients.label(data))),
  ];
}
