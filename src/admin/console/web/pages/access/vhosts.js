// The list of virtual hosts, and their dialog.

import { path, put } from '../../lib/api.js';
import { h } from '../../lib/dom.js';
import { pairs } from '../../lib/format.js';
import { Poll } from '../../lib/poll.js';
import { param, setParams } from '../../lib/router.js';
import { openAction } from '../../ui/dialog.js';
import { previewDeletion } from '../../ui/preview.js';
import { Form } from '../../ui/form.js';
import { objectLink } from '../../ui/objects.js';
import { amount, button, card, code, editButtons, loaded, muted } from '../../ui/parts.js';
import { nameFilter, numeric, pagedTable, pageQuery } from '../../ui/table.js';
import { limitFields, VHOST_LIMITS } from './limits.js';

/** @param {Api.VirtualHost} [vhost] @param {Api.Limits} [current] */
export function editVhost(vhost, current) {
  const form = new Form({
    name: vhost?.name ?? '',
    description: vhost?.description ?? '',
    default_queue_type: vhost?.default_queue_type ?? 'classic',
    protected: vhost?.protected_from_deletion ? 'on' : '',
  });
  const limits = limitFields(VHOST_LIMITS, current);
  openAction({
    title: vhost ? `Edit virtual host ${vhost.name}` : 'Add virtual host',
    form,
    createsOnly: !vhost,
    content: () => [
      !vhost && form.input('name', 'Name', { required: true }),
      form.input('description', 'Description'),
      form.select('default_queue_type', 'Default queue type', ['classic', 'quorum']),
      form.checkbox('protected', 'Protect it from deletion'),
      limits.view(),
    ],
    submit: 'Save virtual host',
    requests: () => {
      const { name, description, default_queue_type } = form.values;
      return [
        put(path`vhosts/${name}`, {
          description,
          default_queue_type,
          tags: vhost?.tags,
          protected_from_deletion: !!form.values.protected,
        }),
        ...limits.requests(path`vhost-limits/${name}`),
      ];
    },
    success: 'Saved the virtual host.',
  });
}

/** @param {Api.VirtualHost} vhost */
const deleteVhost = ({ name }) =>
  previewDeletion(
    'virtual host',
    name,
    path`vhosts/${name}`,
    'This closes its connections, and permanently deletes its exchanges, queues and messages.',
    { confirmation: name, done: () => param('vhost') === name && setParams({ vhost: null }) },
  );

/** @param {AbortSignal} lifetime */
export function vhostsTab(lifetime) {
  const isShown = () => param('tab') === 'virtual_hosts';
  /** @type {Poll<import('../../lib/api.js').Paged<Api.VirtualHost>>} */
  const vhosts = new Poll(lifetime, () => isShown() && `vhosts${pageQuery()}`);
  /** @type {Poll<Api.HeldLimits[]>} */
  const limits = new Poll(lifetime, () => isShown() && 'vhost-limits');
  const limitsOf = (/** @type {Api.VirtualHost} */ { name }) =>
    limits.data?.find(({ vhost }) => vhost === name)?.value ?? {};
  return () =>
    card(
      'Virtual hosts',
      loaded(limits, () =>
        pagedTable(vhosts, {
          label: 'Virtual hosts',
          key: ({ name }) => name,
          empty: 'There are no virtual hosts.',
          columns: [
            {
              title: 'Name',
              kind: 'main',
              cell: (vhost) => [
                objectLink('vhost', vhost),
                vhost.protected_from_deletion && h('span.tag', {}, 'protected'),
              ],
            },
            { title: 'Description', cell: ({ description }) => description || muted('–') },
            { title: 'Limits', cell: (vhost) => code(pairs(limitsOf(vhost))) },
            numeric('Messages', ({ messages }) => amount(messages)),
            {
              title: 'Actions',
              kind: 'actions',
              cell: (vhost) =>
                editButtons(
                  vhost,
                  () => editVhost(vhost, limitsOf(vhost)),
                  () => deleteVhost(vhost),
                ),
            },
          ],
        }),
      ),
      nameFilter('Filter virtual hosts'),
      button('Add virtual host', () => editVhost(), { kind: 'primary' }),
    );
}
