// The grid of users and virtual hosts.

import { path, put, remove } from '../../lib/api.js';
import { h } from '../../lib/dom.js';
import { Poll } from '../../lib/poll.js';
import { param } from '../../lib/router.js';
import { session } from '../../lib/session.js';
import { visibleName } from '../../lib/text.js';
import { openAction } from '../../ui/dialog.js';
import { Form } from '../../ui/form.js';
import { keyOf } from '../../ui/objects.js';
import { button, caption, card, code, fileTag, fromFile, loaded, muted, named } from '../../ui/parts.js';
import { nameFilter, pagedTable, pageQuery } from '../../ui/table.js';

const VHOSTS_SHOWN = 8;
const ACTIONS = /** @type {const} */ (['configure', 'write', 'read']);

/** @param {Api.User} user @param {string} vhost @param {Api.Permission} [permission] */
function editPermission({ name: user, unrestricted }, vhost, permission) {
  const form = new Form({
    configure: permission?.configure ?? '.*',
    write: permission?.write ?? '.*',
    read: permission?.read ?? '.*',
  });
  const access = new Form({ allowed: 'on' });
  const url = path`permissions/${vhost}/${user}`;
  openAction({
    title: `Permissions of ${user} in ${vhost}`,
    form,
    content: () => [
      permission && !unrestricted && access.checkbox('allowed', 'May connect to this virtual host'),
      access.values.allowed && [
        h('p.muted', {}, 'Each field is a regular expression for names. An empty one allows nothing.'),
        form.input('configure', 'Configure', { hint: 'Declare and delete queues and exchanges' }),
        form.input('write', 'Write', { hint: 'Publish to an exchange, or bind to a destination' }),
        form.input('read', 'Read', { hint: 'Consume or purge a queue, or bind from an exchange' }),
      ],
    ],
    submit: () => (access.values.allowed ? 'Save permissions' : `Revoke the access of ${user}`),
    requests: () => [access.values.allowed ? put(url, form.values) : remove(url)],
    success: 'Saved the permissions.',
  });
}

/** @param {Api.User} user @param {string} vhost @param {Api.Permission} [permission] */
function cell(user, vhost, permission) {
  const patterns =
    permission &&
    (ACTIONS.every((action) => permission[action] === '.*')
      ? 'Full access'
      : ACTIONS.map((action) => h('span.line', {}, muted(`${action} `), code(permission[action]))));
  const text =
    patterns ??
    (user.unrestricted ? 'Full access by default' : [muted('No access'), !fromFile(user) && [muted(' · '), 'Grant…']]);
  return button(
    [h('span.hidden', {}, `${user.name} in ${vhost}: `), h('span', {}, text)],
    () => editPermission(user, vhost, permission),
    { kind: 'link', denied: fromFile(user) },
  );
}

/** @param {AbortSignal} lifetime */
export function permissionsTab(lifetime) {
  const isShown = () => param('tab') === 'permissions';
  /** @type {Poll<import('../../lib/api.js').Paged<Api.User>>} */
  const users = new Poll(lifetime, () => isShown() && `users${pageQuery({ columns: 'name,source,unrestricted' })}`);
  /** @type {Poll<Api.Permission[]>} */
  const permissions = new Poll(lifetime, () => isShown() && 'permissions');
  return () =>
    card(
      'Permissions',
      loaded(permissions, (all) => {
        const entries = new Map(all.map((entry) => [keyOf({ vhost: entry.vhost, name: entry.user }), entry]));
        const vhosts = param('vhost') ? [param('vhost')] : session.vhosts;
        return [
          caption(
            'Select a cell to change it.',
            vhosts.length > VHOSTS_SHOWN &&
              ` The first ${VHOSTS_SHOWN} virtual hosts are shown; choose another in the top bar.`,
          ),
          pagedTable(users, {
            label: 'Permissions',
            key: ({ name }) => name,
            columns: [
              { title: 'User', kind: 'main', cell: (user) => [named(user.name), fileTag(user)] },
              ...vhosts.slice(0, VHOSTS_SHOWN).map((vhost) => ({
                title: `In ${visibleName(vhost)}`,
                cell: (/** @type {Api.User} */ user) =>
                  cell(user, vhost, entries.get(keyOf({ vhost, name: user.name }))),
              })),
            ],
          }),
        ];
      }),
      nameFilter('Filter users'),
    );
}
