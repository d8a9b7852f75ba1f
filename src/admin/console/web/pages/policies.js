// Policies and operator policies. Saving one first shows what it would change.

import { path, post, put, send } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { pairs, plural } from '../lib/format.js';
import { Poll } from '../lib/poll.js';
import { param } from '../lib/router.js';
import { lacks, session } from '../lib/session.js';
import { openWithPreview, previewDeletion } from '../ui/preview.js';
import { Entries, POLICY_KEY_TYPES } from '../ui/entries.js';
import { Form, fields } from '../ui/form.js';
import { defaultVhost, inVhost, keyOf, vhostTag } from '../ui/objects.js';
import {
  amount,
  button,
  card,
  code,
  commaList,
  editButtons,
  fileTag,
  heading,
  named,
  placeholder,
  tabs,
} from '../ui/parts.js';
import { numeric, pagedTable, pageQuery } from '../ui/table.js';

/** Only an export omits the virtual host. @typedef {Api.Policy & {vhost: string}} Policy */
/** @typedef {'policies' | 'operator-policies'} Kind */

const KEYS = { ...POLICY_KEY_TYPES, 'alternate-exchange': 'string' };

/** @param {Kind} kind @param {import('../ui/objects.js').Named} policy */
const urlOf = (kind, { vhost, name }) => kind + path`/${vhost}/${name}`;

/** @param {{preview: Api.PolicyPreview}} result */
const matchedExchanges = ({ preview: { exchanges, exchange_count } }) =>
  exchange_count > 0 &&
  h('p', {}, `It also affects ${plural(exchange_count, 'exchange')}: `, commaList(exchanges.map(code)));

/** @param {Kind} kind @param {Policy} [policy] */
export function editPolicy(kind, policy) {
  const form = new Form({
    name: policy?.name ?? '',
    vhost: policy?.vhost ?? defaultVhost(),
    pattern: policy?.pattern ?? '',
    'apply-to': policy?.['apply-to'] ?? 'queues',
    priority: String(policy?.priority ?? 0),
  });
  const { values } = form;
  const definition = Entries.ofJson('setting', KEYS, policy?.definition ?? { '': '' });
  openWithPreview(
    {
      title: policy ? `Edit policy ${policy.name}` : 'Add policy',
      form,
      createsOnly: !policy,
      content: () => [
        !policy &&
          fields(form.input('name', 'Name', { required: true }), form.select('vhost', 'Virtual host', session.vhosts)),
        form.input('pattern', 'Pattern', { hint: 'A regular expression for names, such as ^orders\\.' }),
        fields(
          form.select('apply-to', 'Applies to', [
            'queues',
            'classic_queues',
            'quorum_queues',
            'streams',
            'exchanges',
            'all',
          ]),
          form.input('priority', 'Priority', { type: 'number', required: true }),
        ),
        definition.view(),
      ],
      submit: 'Save policy',
      requests: () => [
        put(urlOf(kind, values), {
          pattern: values.pattern,
          'apply-to': values['apply-to'],
          priority: Number(values.priority),
          definition: definition.value(),
        }),
      ],
      success: 'Saved the policy.',
    },
    {
      // This route also lists the exchanges, and its token is that of the dry run.
      dryRun: async ({ url, body }) => ({ preview: await send(post(`${url}/preview`, body)) }),
      details: matchedExchanges,
      confirmsTie: () => values.name,
    },
  );
}

/** @type {import('../shell/pages.js').Page} */
export function page({ lifetime }) {
  const kind = () => (param('tab') === 'operator_policies' ? 'operator-policies' : 'policies');
  const denied = () => lacks(kind() === 'policies' ? 'policies' : 'administer');
  /** @type {Poll<import('../lib/api.js').Paged<Policy>>} */
  const policies = new Poll(lifetime, () => inVhost(kind()) + pageQuery());
  /** @param {Policy} policy */
  const confirm = (policy) =>
    previewDeletion(
      'policy',
      policy.name,
      urlOf(kind(), policy),
      'Its settings stop applying at once. The next matching policy takes its place, with its own limits.',
    );
  const list = () =>
    card(
      '',
      pagedTable(policies, {
        label: 'Policies',
        key: keyOf,
        empty: placeholder(
          'policy',
          'There are no policies',
          kind() === 'policies'
            ? 'A policy gives limits or dead-lettering to every queue whose name matches.'
            : 'An operator policy sets limits that users cannot raise.',
        ),
        columns: [
          {
            title: 'Name',
            kind: 'main',
            sort: 'name',
            cell: (policy) => [named(policy.name), vhostTag(policy), fileTag(policy)],
          },
          { title: 'Pattern', cell: ({ pattern }) => code(pattern) },
          { title: 'Applies to', cell: (policy) => policy['apply-to'] },
          {
            title: 'Settings',
            cell: ({ definition }) =>
              Object.entries(definition).map(([name, value]) => h('div', {}, code(pairs({ [name]: value })))),
          },
          numeric('Priority', ({ priority }) => amount(priority), 'priority'),
          {
            title: 'Actions',
            kind: 'actions',
            cell: (policy) =>
              editButtons(
                policy,
                () => editPolicy(kind(), policy),
                () => confirm(policy),
                denied(),
              ),
          },
        ],
      }),
    );
  return () => [
    heading(
      'Policies',
      'Of the policies that match a name, only the one with the highest priority applies.',
      button('Add policy', () => editPolicy(kind()), { kind: 'primary', denied: denied() }),
    ),
    tabs({ policies: list, operator_policies: list }),
  ];
}
