// The queues that receive dead letters.

import { h } from '../lib/dom.js';
import { age, rate } from '../lib/format.js';
import { Poll } from '../lib/poll.js';
import { href } from '../lib/router.js';
import { rateOf } from '../lib/series.js';
import { readyWithTrend, SPARKLINE_QUERY } from '../ui/chart.js';
import { inVhost, keyOf, vhostTag } from '../ui/objects.js';
import { amount, card, code, commaList, heading, muted, named, placeholder, row } from '../ui/parts.js';
import { nameFilter, numeric, pagedTable, pageQuery } from '../ui/table.js';

const SOURCES_SHOWN = 3;

/** @type {import('../shell/pages.js').Page} */
export function page({ lifetime }) {
  /** @type {Poll<import('../lib/api.js').Paged<Api.Queue>>} */
  const queues = new Poll(
    lifetime,
    () =>
      inVhost('queues') +
      pageQuery({ dead_letters: true, sort: 'messages_ready', sort_reverse: true, ...SPARKLINE_QUERY }),
  );
  return () => [
    heading(
      'Dead letters',
      'Messages that were rejected, expired or displaced. Open a queue to inspect, edit and retry them.',
    ),
    row(nameFilter('Filter queues')),
    card(
      '',
      pagedTable(queues, {
        label: 'Dead-letter queues',
        key: keyOf,
        empty: placeholder('letter', 'No queue receives dead letters', [
          'To keep failed messages, set ',
          code('dead-letter-exchange'),
          ' in a policy, and bind a queue to that exchange. If your framework republishes failures to a queue of its own, open that queue and use Move.',
        ]),
        columns: [
          {
            title: 'Queue',
            kind: 'main',
            sort: 'name',
            cell: (queue) => [
              h('a', { href: href(['dead-letters', queue.vhost, queue.name]) }, named(queue.name)),
              vhostTag(queue),
            ],
          },
          {
            title: 'Receives from',
            cell: ({ dead_letter_sources: names = [] }) => [
              commaList(names.slice(0, SOURCES_SHOWN).map(named)),
              names.length > SOURCES_SHOWN && muted(' and others'),
            ],
          },
          numeric('Messages', readyWithTrend, 'messages_ready'),
          numeric('Oldest', (queue) => amount(queue.oldest_ready_since, age), 'oldest_ready_since'),
          numeric(
            'Arriving',
            (queue) => amount(rateOf(queue.message_stats?.publish_details), rate),
            'message_stats.publish_details.rate',
          ),
        ],
      }),
    ),
  ];
}
