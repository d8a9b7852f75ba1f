// The list of users, and their dialog.

import { get, path, put, send } from '../../lib/api.js';
import { h } from '../../lib/dom.js';
import { pairs } from '../../lib/format.js';
import { Poll } from '../../lib/poll.js';
import { param } from '../../lib/router.js';
import { session } from '../../lib/session.js';
import { confirmDeletion, openAction } from '../../ui/dialog.js';
import { Form } from '../../ui/form.js';
import { vhostTag } from '../../ui/objects.js';
import { button, callout, card, code, commaList, editButtons, fileTag, muted, named } from '../../ui/parts.js';
import { nameFilter, pagedTable, pageQuery } from '../../ui/table.js';
import { limitFields, USER_LIMITS } from './limits.js';

const TAGS = new Map(
  Object.entries({
    management: 'management: uses the console in its own virtual hosts',
    policymaker: 'policymaker: also sets policies and bridges',
    monitoring: 'monitoring: sees all queues, clients and nodes',
    administrator: 'administrator: may do everything',
  }),
);

/** A new user gets no typed patterns, because the broker could reject them only after it has created the user. */
const FULL_ACCESS = { configure: '.*', write: '.*', read: '.*' };

/** @param {Api.User} [user] */
const isOwn = (user) => user?.name === session.current?.user;

/** @param {Api.User} [user] */
export function editUser(user) {
  const form = new Form({ name: user?.name ?? '', password: '', vhost: '', close: '' });
  const { values } = form;
  const names = [...new Set([...TAGS.keys(), ...(user?.tags ?? [])])];
  const tags = new Form(Object.fromEntries(names.map((tag) => [tag, user?.tags.includes(tag) ? 'on' : ''])));
  const limits = limitFields(USER_LIMITS, user?.limits);
  openAction({
    title: user ? `Edit user ${user.name}` : 'Add user',
    form,
    createsOnly: !user,
    content: () => [
      !user && form.input('name', 'Name', { required: true }),
      form.input('password', 'Password', {
        type: 'password',
        autocomplete: 'new-password',
        hint: user
          ? 'Leave this empty to keep the password.'
          : 'Without a password, the user needs a certificate to log in.',
      }),
      user && values.password && form.checkbox('close', 'Close its open connections, which otherwise keep working'),
      h(
        'fieldset',
        {},
        h('legend', {}, 'Tags'),
        names.map((tag) => tags.checkbox(tag, TAGS.get(tag) ?? tag)),
      ),
      isOwn(user) &&
        !tags.values.administrator &&
        callout('warning', 'This is your own user. You will lose access to this page.'),
      !user && form.select('vhost', 'Grant full access to', [['', 'No virtual host'], ...session.vhosts]),
      limits.view(),
    ],
    submit: 'Save user',
    requests: () => {
      const change = put(path`users/${values.name}`, {
        password: values.password || (user ? undefined : ''),
        tags: names.filter((tag) => tags.values[tag]),
        close_connections: Boolean(values.password && values.close),
      });
      const others = limits.requests(path`user-limits/${values.name}`);
      if (values.vhost) others.push(put(path`permissions/${values.vhost}/${values.name}`, FULL_ACCESS));
      // A new password ends the user's own session, so it is sent last.
      return user ? [...others, change] : [change, ...others];
    },
    success: user ? 'Saved the user.' : 'Added the user. Change its access under Permissions.',
  });
}

/** A bridge runs with the rights of the user who created it. @param {Api.User} user */
async function deleteUser(user) {
  /** @type {Api.Bridge[] | undefined} */
  const bridges = await send(get('bridges?columns=vhost,name,owner')).catch(() => undefined);
  const owned = (bridges ?? []).filter(({ owner }) => owner === user.name);
  const names = commaList(owned.map((bridge) => [code(bridge.name), vhostTag(bridge)]));
  confirmDeletion(
    'user',
    user.name,
    path`users/${user.name}`,
    [
      isOwn(user) && 'This is your own user. ',
      'Its permissions are deleted, and its connections are closed.',
      !bridges && ' The bridges that it has created stop.',
      owned.length > 0 && [' These bridges stop, because it has created them: ', names, '.'],
    ],
    { confirmation: isOwn(user) || owned.length > 0 ? user.name : undefined },
  );
}

/** @param {AbortSignal} lifetime */
export function usersTab(lifetime) {
  /** @type {Poll<import('../../lib/api.js').Paged<Api.User>>} */
  const users = new Poll(lifetime, () => !param('tab') && `users${pageQuery({ columns: 'name,tags,limits,source' })}`);
  return () =>
    card(
      'Users',
      pagedTable(users, {
        label: 'Users',
        key: ({ name }) => name,
        empty: 'There are no users.',
        columns: [
          { title: 'Name', kind: 'main', cell: (user) => [named(user.name), fileTag(user)] },
          { title: 'Tags', cell: ({ tags }) => tags.join(', ') || muted('–') },
          { title: 'Limits', cell: ({ limits }) => code(pairs(limits ?? {})) },
          {
            title: 'Actions',
            kind: 'actions',
            cell: (user) =>
              editButtons(
                user,
                () => editUser(user),
                () => deleteUser(user),
              ),
          },
        ],
      }),
      nameFilter('Filter users'),
      button('Add user', () => editUser(), { kind: 'primary' }),
    );
}
