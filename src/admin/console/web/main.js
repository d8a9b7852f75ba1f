// Starts the console, and polls what every page needs.

import { h, mount, redraw } from './lib/dom.js';
import { EVERY, followAll, Poll, polling } from './lib/poll.js';
import { can, session } from './lib/session.js';
import { frame } from './shell/frame.js';
import { loginDialog } from './shell/login.js';
import { openSearch } from './shell/search.js';
import { dialogs } from './ui/dialog.js';
import { findingKey } from './ui/findings.js';
import { announceFinding, notices } from './ui/notices.js';
import { inVhost } from './ui/objects.js';
import { loaded } from './ui/parts.js';

const forever = new AbortController().signal;
/** @type {Poll<Api.Session>} */
const identity = new Poll(forever, () => 'session', EVERY.rarely);
/** @type {Poll<Api.VirtualHost[]>} */
const vhosts = new Poll(forever, () => can('read') && 'vhosts?columns=name', EVERY.rarely);
/** @type {Poll<import('./lib/api.js').Paged<Api.Finding>>} */
const findings = new Poll(forever, () => can('read') && `${inVhost('findings')}?page=1&page_size=100`);

/** @type {Api.Session | undefined} */
let polledIdentity;
/** @type {string[] | undefined} */
let knownCritical;

function announceCriticalFindings() {
  const critical = findings.data?.items.filter(({ severity }) => severity === 'critical');
  const added = critical?.find((finding) => knownCritical && !knownCritical.includes(findingKey(finding)));
  knownCritical = critical?.map(findingKey);
  if (added) announceFinding(`Critical: ${added.object.kind} ${added.object.name}. ${added.summary}`);
}

mount(document.body, () => {
  // A login sets the session directly, so only a newer response may replace it.
  if (identity.data && identity.data !== polledIdentity) session.current = polledIdentity = identity.data;
  session.vhosts = vhosts.data?.map(({ name }) => name) ?? [];
  announceCriticalFindings();
  const content = can('read')
    ? frame(findings, vhosts.data?.length === 0 && !can('monitor'))
    : h('main.alone', {}, h('h1.hidden', {}, 'Fairlead'), !polling.suspended && loaded(identity, () => null));
  const views = [content, dialogs(), loginDialog(), notices()];
  followAll();
  return views;
});

addEventListener('hashchange', redraw);
addEventListener('keydown', (event) => {
  if (event.key !== 'k' || !(event.ctrlKey || event.metaKey) || document.querySelector('dialog[open]')) return;
  event.preventDefault();
  openSearch();
});
