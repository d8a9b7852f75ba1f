// Bridges to other brokers, including shovels and federation links.

import { path, post, put, send } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { rate } from '../lib/format.js';
import { Poll } from '../lib/poll.js';
import { param, setParams } from '../lib/router.js';
import { lacks, session } from '../lib/session.js';
import { labelOf } from '../lib/text.js';
import { localEnd } from '../ui/client-names.js';
import { openAction } from '../ui/dialog.js';
import { findingTitle } from '../ui/findings.js';
import { Form, fields } from '../ui/form.js';
import { report } from '../ui/notices.js';
import { defaultVhost, inVhost, keyOf, objectLink, shortNodeName, vhostTag } from '../ui/objects.js';
import {
  amount,
  button,
  callout,
  caption,
  card,
  facts,
  heading,
  named,
  panel,
  placeholder,
  preformatted,
  row,
  status,
} from '../ui/parts.js';
import { previewDeletion } from '../ui/preview.js';
import { nameFilter, numeric, pagedTable, pageQuery } from '../ui/table.js';

/** @type {Record<Api.Bridge['state'], import('../ui/parts.js').Tone>} */
const TONES = {
  starting: 'idle',
  running: 'ok',
  idle: 'ok',
  blocked: 'warning',
  retrying: 'warning',
  paused: 'idle',
  finished: 'ok',
};
const PROTOCOLS = ['0-9-1', '0-10', '1.0'];
const ORIGINS = {
  api: 'the HTTP API',
  file: 'the configuration file',
  shovel: 'a shovel parameter',
  federation: 'a federation policy',
  qpid: 'qpid-route',
};

/** @param {import('../ui/objects.js').Named} bridge */
const urlOf = ({ vhost, name }) => path`bridges/${vhost}/${name}`;

/** The fields of one end of a new bridge. @param {'Source' | 'Target'} side */
function bridgeEnd(side) {
  const form = new Form({
    kind: 'queue',
    name: '',
    key: '',
    url: '',
    protocol: '0-9-1',
    user: '',
    password: '',
    declare: '',
  });
  const view = () =>
    h(
      'fieldset.stack',
      {},
      h('legend', {}, side),
      fields(
        form.select('kind', 'Kind', ['queue', 'exchange', 'address']),
        form.input('name', `${side} name`, { required: true }),
      ),
      form.values.kind === 'queue' && form.checkbox('declare', 'Create the queue if it is missing'),
      form.values.kind === 'exchange' &&
        form.input('key', side === 'Source' ? 'Binding key' : 'Routing key', {
          placeholder: side === 'Source' ? '#' : "Each message's own key",
        }),
      form.values.kind === 'address' && caption('An address names a node of another broker, over AMQP 1.0.'),
      form.input('url', 'Broker URL', { placeholder: 'amqps://host/vhost', hint: 'Leave this empty for this broker.' }),
      form.values.url && form.values.kind !== 'address' && form.select('protocol', 'AMQP version', PROTOCOLS),
      form.values.url &&
        fields(
          form.input('user', 'User'),
          form.input('password', 'Password', { type: 'password', autocomplete: 'new-password' }),
        ),
    );
  const value = () => {
    const { kind, name, key, url, user, password, declare } = form.values;
    const protocol = kind === 'address' ? '1.0' : form.values.protocol;
    const routing = side === 'Source' ? { keys: [key || '#'] } : { key: key || undefined };
    return {
      [kind]: name,
      ...(kind === 'queue' && { declare: !!declare }),
      ...(kind === 'exchange' && routing),
      ...(url && { remote: { urls: [url.trim()], protocol, ...(user && { user, password }) } }),
    };
  };
  return { view, value };
}

export function addBridge() {
  const form = new Form({ name: '', vhost: defaultVhost() });
  const [source, target] = [bridgeEnd('Source'), bridgeEnd('Target')];
  openAction({
    title: 'Add bridge',
    form,
    isWide: true,
    createsOnly: true,
    content: () => [
      fields(form.input('name', 'Name', { required: true }), form.select('vhost', 'Virtual host', session.vhosts)),
      h('div.columns.nodes', {}, source.view(), target.view()),
      caption('A bridge moves the messages of a queue, and copies those of an exchange.'),
    ],
    submit: 'Add bridge',
    requests: () => [put(urlOf(form.values), { from: source.value(), to: target.value() })],
    success: 'Added the bridge.',
  });
}

/** @param {Api.Bridge} bridge */
function detail(bridge) {
  const { vhost, name, origin } = bridge;
  const denied = lacks('policies');
  const control = (/** @type {string} */ verb, /** @type {string} */ past) =>
    button(labelOf(verb), () => report(send(post(`${urlOf(bridge)}/${verb}`)), `${past} the bridge.`), { denied });
  const deletionUrl =
    origin === 'api' ? urlOf(bridge) : origin === 'shovel' ? path`shovels/vhost/${vhost}/${name}` : '';
  return panel(
    'Bridge',
    keyOf(bridge),
    () => setParams({ bridge: null }),
    row(
      bridge.paused ? control('resume', 'Resumed') : control('pause', 'Paused'),
      control('restart', 'Restarted'),
      button(
        'Delete',
        () =>
          previewDeletion(
            'bridge',
            name,
            deletionUrl,
            'Its buffer queue, if it has one, is deleted with the copies in it.',
            { confirmsLoss: name },
          ),
        { kind: 'danger', denied: deletionUrl ? denied : `This bridge is defined by ${ORIGINS[origin]}.` },
      ),
    ),
    bridge.error && callout('warning', bridge.error),
    facts([
      ['Name', named(name)],
      ['Defined by', ORIGINS[origin]],
      ['Owner', bridge.owner],
      ['Node', bridge.node && shortNodeName(bridge.node)],
      ['Unconfirmed', amount(bridge.unconfirmed)],
      ['Dropped copies', amount(bridge.dropped)],
      ['Duplicates', amount(bridge.duplicates)],
      ['Confirmed but not stored', amount(bridge.not_stored)],
      ['Missed offsets', amount(bridge.missed)],
      ['Failures', amount(bridge.failures)],
      ['Parked in', bridge.parked > 0 && objectLink('queue', { vhost, name: `bridge.${name}.parked` })],
    ]),
    h('h3', {}, 'Definition'),
    preformatted('Definition', JSON.stringify(bridge.definition, null, 2)),
  );
}

/** @param {Api.Bridge} bridge @param {string} end */
function describeEnd({ vhost }, end) {
  const local = localEnd(end);
  if (!local) return named(end);
  return [named(local.object), local.vhost !== vhost && [' in virtual host ', named(local.vhost)], ' on this broker'];
}

/** The broker keeps no samples for bridges, so a rate comes from two responses. @param {{updatedAt: number}} poll */
function forwardingRates(poll) {
  /** @type {Map<string, {time: number, count: number, rate?: number}>} */
  const samples = new Map();
  return (/** @type {Api.Bridge} */ bridge) => {
    const [key, time, count] = [keyOf(bridge), poll.updatedAt, bridge.forwarded];
    const last = samples.get(key);
    if (!last || count < last.count) samples.set(key, { time, count });
    else if (time - last.time >= 1000)
      samples.set(key, { time, count, rate: (1000 * (count - last.count)) / (time - last.time) });
    return samples.get(key)?.rate;
  };
}

/** A bridge that runs can still fail to deliver. @param {Api.Bridge} bridge @param {Api.Finding[]} findings */
function bridgeStatus({ vhost, name, state }, findings = []) {
  const own = findings.find(({ object }) => object.kind === 'bridge' && object.vhost === vhost && object.name === name);
  if (!own) return status(TONES[state], labelOf(state));
  return status(own.severity, TONES[state] === 'ok' ? findingTitle(own.code) : labelOf(state));
}

/** @type {import('../shell/pages.js').Page} */
export function page({ lifetime, findings }) {
  /** @type {Poll<import('../lib/api.js').Paged<Api.Bridge>>} */
  const bridges = new Poll(lifetime, () => inVhost('bridges') + pageQuery());
  const rateOf = forwardingRates(bridges);
  const isSelected = (/** @type {Api.Bridge} */ bridge) => keyOf(bridge) === param('bridge');
  return () => [
    heading(
      'Bridges',
      'Links that move or copy messages between brokers, including shovels and federation.',
      button('Add bridge', addBridge, { kind: 'primary', denied: lacks('policies') }),
    ),
    row(nameFilter('Filter bridges')),
    card(
      '',
      pagedTable(bridges, {
        label: 'Bridges',
        key: keyOf,
        isSelected,
        empty: placeholder(
          'bridge',
          'There are no bridges',
          'A bridge connects this broker with another Fairlead, RabbitMQ or Qpid.',
        ),
        columns: [
          { title: 'Status', sort: 'state', cell: (bridge) => bridgeStatus(bridge, findings.data?.items) },
          {
            title: 'Name',
            kind: 'main',
            sort: 'name',
            cell: (bridge) => [
              button(named(bridge.name), () => setParams({ bridge: keyOf(bridge) }), { kind: 'link' }),
              vhostTag(bridge),
              bridge.source && caption('From ', describeEnd(bridge, bridge.source)),
              bridge.target && caption('To ', describeEnd(bridge, bridge.target)),
              bridge.error && h('p.caption.warning', {}, bridge.error),
            ],
          },
          numeric('Backlog', ({ undelivered }) => amount(undelivered), 'undelivered'),
          numeric('Rate', (bridge) => amount(rateOf(bridge), rate)),
          numeric('Forwarded', ({ forwarded }) => amount(forwarded), 'forwarded'),
          numeric('Parked', ({ parked }) => amount(parked), 'parked'),
        ],
      }),
    ),
    bridges.data?.items.filter(isSelected).map(detail),
  ];
}
