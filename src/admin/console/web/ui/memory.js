// The memory of a node's process against its limit, and its holders.

import { h } from '../lib/dom.js';
import { bytes } from '../lib/format.js';
import { labelOf } from '../lib/text.js';
import { caption, meter, muted } from './parts.js';
import { numeric, table } from './table.js';

/** The names of the other holders need no explanation. @type {Record<string, string>} */
const TITLES = {
  arriving: 'Incomplete messages',
  departures: 'Outbound transfers',
  http: 'HTTP requests',
  journal: 'Journal writes',
};

/** @param {Api.MemoryBudget} memory */
export function memoryUsage({ limit, process, holders }) {
  const share = process / limit;
  const used = Object.entries(holders).filter(([, size]) => size > 0);
  return [
    h(
      'div.gauge',
      {},
      h('span', {}, 'Process'),
      muted(`${process ? bytes(process) : 'Unknown'}, limit ${bytes(limit)}`),
      meter(share, share > 0.85 ? 'critical' : share > 0.7 ? 'warning' : 'ok'),
    ),
    table(
      used.toSorted(([, left], [, right]) => right - left),
      {
        label: 'Memory holders',
        empty: 'No holder uses memory.',
        columns: [
          { title: 'Holder', kind: 'main', cell: ([name]) => TITLES[name] ?? labelOf(name) },
          numeric('Size', ([, size]) => bytes(size)),
        ],
      },
    ),
    caption('Other includes connections, the topology and free memory that the allocator keeps.'),
  ];
}
