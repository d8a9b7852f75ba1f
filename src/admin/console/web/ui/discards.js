// The account of discarded messages, for the overview and for one queue.

import { age, number } from '../lib/format.js';
import { labelOf } from '../lib/text.js';
import { objectLink, vhostTag } from './objects.js';
import { amount, card, commaList, loaded, muted } from './parts.js';
import { numeric, table } from './table.js';

const SOURCES_SHOWN = 3;

/** @param {Api.DiscardSource[]} sources */
const places = (sources) => [
  commaList(
    sources
      .slice(0, SOURCES_SHOWN)
      .map((it) => [objectLink(it.kind, it), vhostTag(it), muted(` (${number(it.messages)})`)]),
  ),
  sources.length > SOURCES_SHOWN && muted(' and others'),
];

/** @param {Api.Discards} discards */
function byReason({ reasons, sources }) {
  const rows = Object.entries(reasons)
    .filter(([, messages]) => messages > 0)
    .map(([reason, messages]) => ({ reason, messages, from: sources.filter((it) => it.reason === reason) }));
  return table(rows, {
    label: 'Discarded messages',
    key: ({ reason }) => reason,
    empty: 'No message has been discarded.',
    columns: [
      { title: 'Reason', kind: 'main', cell: ({ reason }) => labelOf(reason) },
      { title: 'Where', cell: ({ from }) => places(from) },
      numeric('Messages', ({ messages }) => amount(messages)),
      numeric('Latest', ({ from: [latest] }) => latest && `${age(latest.last_at)} ago`),
    ],
  });
}

/** @param {import('../lib/poll.js').Poll<Api.Discards>} poll */
export const discardsCard = (poll) => card('Discarded since startup', loaded(poll, byReason));
