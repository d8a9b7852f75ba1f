// Users, virtual hosts and permissions, and why a user was refused.

import { heading, tabs } from '../ui/parts.js';
import { permissionsTab } from './access/permissions.js';
import { refusalsTab } from './access/refusals.js';
import { usersTab } from './access/users.js';
import { vhostsTab } from './access/vhosts.js';

/** @type {import('../shell/pages.js').Page} */
export function page({ lifetime }) {
  const sections = {
    users: usersTab(lifetime),
    virtual_hosts: vhostsTab(lifetime),
    permissions: permissionsTab(lifetime),
    refusals: refusalsTab(lifetime),
  };
  return () => [heading('Access', 'Who may connect, what they may do, and why they were refused.'), tabs(sections)];
}
