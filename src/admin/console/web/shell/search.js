// Ctrl+K: finds objects, pages and actions.

import { h } from '../lib/dom.js';
import { EVERY, Poll } from '../lib/poll.js';
import { go, href, queryString } from '../lib/router.js';
import { can, lacks } from '../lib/session.js';
import { openDialog } from '../ui/dialog.js';
import { report } from '../ui/notices.js';
import { objectHref } from '../ui/objects.js';
import { muted, named } from '../ui/parts.js';
import { SECTIONS, titleOf } from './pages.js';

/** @typedef {{name: string, kind: string, run: () => unknown}} Choice */

/** @type {[string, import('../lib/session.js').Right, () => Promise<unknown>][]} */
const ACTIONS = [
  ['Add queue', 'manage', async () => (await import('../pages/queue/actions.js')).addQueue()],
  ['Add exchange', 'manage', async () => (await import('../pages/exchanges.js')).addExchange()],
  ['Add policy', 'policies', async () => (await import('../pages/policies.js')).editPolicy('policies')],
  ['Add bridge', 'policies', async () => (await import('../pages/bridges.js')).addBridge()],
  ['Add user', 'administer', async () => (await import('../pages/access/users.js')).editUser()],
  ['Add virtual host', 'administer', async () => (await import('../pages/access/vhosts.js')).editVhost()],
  ['Import definitions', 'administer', async () => (await import('../pages/settings.js')).importDefinitions()],
  ['Export definitions', 'administer', async () => (await import('../pages/settings.js')).exportDefinitions()],
];

/** @param {string} text @param {Api.SearchResult[]} results @returns {Choice[]} */
function choicesFor(text, results) {
  const pages = SECTIONS.filter(({ needs }) => !needs || can(needs)).map((section) => ({
    name: titleOf(section),
    kind: 'page',
    run: () => go(href([section.id])),
  }));
  const actions = ACTIONS.filter(([, right]) => !lacks(right)).map(([name, , run]) => ({
    name,
    kind: 'action',
    run: () => report(run(), ''),
  }));
  const objects = results.map((found) => ({
    name: found.name,
    kind: found.vhost ? `${found.kind} in ${found.vhost}` : found.kind,
    run: () => go(objectHref(found.kind, found)),
  }));
  return [...[...pages, ...actions].filter(({ name }) => name.toLowerCase().includes(text.toLowerCase())), ...objects];
}

export function openSearch() {
  const lifetime = new AbortController();
  let [text, wanted] = ['', 0];
  /** @type {Poll<Api.SearchResult[]>} */
  const results = new Poll(lifetime.signal, () => text && `search${queryString({ q: text })}`, EVERY.once);
  const choose = (/** @type {Choice} */ choice) => {
    lifetime.abort();
    return choice.run();
  };

  openDialog('Search', lifetime, { class: 'search', closedby: 'any' }, () => {
    const choices = choicesFor(text, results.data ?? []);
    const [active, hasChoices] = [Math.min(wanted, choices.length - 1), choices.length > 0];
    const onkeydown = (/** @type {KeyboardEvent} */ event) => {
      const step = { ArrowDown: 1, ArrowUp: -1, Enter: 0 }[event.key];
      if (step === undefined || !hasChoices || event.isComposing) return;
      event.preventDefault();
      if (step === 0) return choose(choices[active]);
      wanted = (active + step + choices.length) % choices.length;
      document.getElementById(`choice-${wanted}`)?.scrollIntoView({ block: 'nearest' });
    };
    return [
      h('input', {
        role: 'combobox',
        'aria-label': 'Search',
        placeholder: 'Find a queue, exchange, client, page or action',
        'aria-expanded': String(hasChoices),
        'aria-controls': hasChoices && 'choices',
        'aria-activedescendant': hasChoices && `choice-${active}`,
        onkeydown,
        oninput: ({ target }) => {
          [text, wanted] = [target.value.trim(), 0];
        },
      }),
      hasChoices
        ? h(
            'ul',
            { id: 'choices', role: 'listbox', 'aria-label': 'Results' },
            choices.map((choice, index) =>
              h(
                'li',
                {
                  id: `choice-${index}`,
                  role: 'option',
                  'aria-selected': String(index === active),
                  onclick: () => choose(choice),
                },
                named(choice.name),
                muted(choice.kind),
              ),
            ),
          )
        : h('p.placeholder.muted', {}, results.error?.message ?? (results.data ? 'Nothing was found.' : 'Searching…')),
    ];
  });
}
