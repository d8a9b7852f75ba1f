// The dead letters of one queue, grouped by their original queue and their reason.

import { h } from '../../lib/dom.js';
import { param, setParams } from '../../lib/router.js';
import { forbids } from '../../lib/session.js';
import { objectHref, objectLink, queueUrl } from '../../ui/objects.js';
import { amount, button, card, heading, muted, named } from '../../ui/parts.js';
import { numeric, slicedTable } from '../../ui/table.js';
import { messageBrowser } from './browser.js';
import { reasonTitle } from './content.js';
import { transferButtons } from './detail.js';
import { Scan } from './scan.js';

/** @typedef {Api.MessageSummary['groups'][number]} Group */

/** @param {Group} group */
const keyOf = ({ died_in, reason }) => JSON.stringify([died_in, reason]);
/** @param {Group} group */
const isOpen = ({ died_in, reason }) => died_in === param('died_in') && reason === param('reason');

/** Adds up the pages. The largest group comes first. @param {Api.MessageSummary[]} pages */
function groupsOf(pages) {
  const parts = [
    ...Map.groupBy(
      pages.flatMap((page) => page.groups),
      keyOf,
    ).values(),
  ];
  return parts
    .map((same) => ({ ...same[0], count: same.reduce((sum, { count }) => sum + count, 0) }))
    .sort((left, right) => right.count - left.count);
}

/** @type {import('../../shell/pages.js').Page} */
export function page({ lifetime, object: queue }) {
  /** @type {Scan<Api.MessageSummary> | undefined} */
  let scan;
  const browser = messageBrowser(lifetime, queue, {
    onReload() {
      scan?.stop();
      scan = undefined;
    },
  });

  /** @param {Group} group */
  function actions({ died_in, reason }) {
    if (!died_in || !reason) return null;
    const label = `${reason} in ${died_in}`;
    return [
      button('Open', () => setParams({ died_in, reason }), { label: `Open ${label}` }),
      transferButtons(queue, { died_in, reason }, { canRetry: true, label, changed: browser.reload }),
    ];
  }

  function groups() {
    if (!scan) {
      scan = new Scan(lifetime, `${queueUrl(queue)}/summary`, () => ({}));
      void scan.run();
    }
    return card(
      'Causes',
      [
        scan.view(),
        slicedTable(groupsOf(scan.pages), {
          label: 'Causes',
          key: keyOf,
          isSelected: isOpen,
          empty: scan.isComplete && 'There are no dead letters.',
          columns: [
            {
              title: 'Failed in',
              kind: 'main',
              cell: ({ died_in }) =>
                died_in ? objectLink('queue', { ...queue, name: died_in }) : muted('Not dead letters'),
            },
            { title: 'Reason', cell: ({ reason }) => reasonTitle(reason ?? '') },
            numeric('Messages', ({ count }) => amount(count)),
            { title: 'Actions', kind: 'actions', cell: actions },
          ],
        }),
      ],
      param('died_in') && button('Show all causes', () => setParams({ died_in: null, reason: null }), { kind: 'link' }),
    );
  }

  return () => [
    heading(
      named(queue.name),
      ['Dead letters in virtual host ', named(queue.vhost)],
      h('a', { href: objectHref('queue', queue) }, 'Show the queue'),
    ),
    !forbids('read', queue) && groups(),
    browser.view(),
  ];
}
