// A table of consumers, with the prefetch that each has in use.

import { h } from '../../lib/dom.js';
import { age, number, rate } from '../../lib/format.js';
import { rateOf } from '../../lib/series.js';
import { objectLink } from '../../ui/objects.js';
import { amount, caption, code, meter, muted, status } from '../../ui/parts.js';
import { numeric } from '../../ui/table.js';

/** @param {Api.Consumer} consumer */
export const isStalled = ({ prefetch_count, messages_unacknowledged, ack_details }) =>
  prefetch_count > 0 && (messages_unacknowledged ?? 0) >= prefetch_count && !rateOf(ack_details);

/** @param {Api.Consumer} consumer */
function prefetch(consumer) {
  if (!consumer.ack_required) return muted('No acknowledgements');
  const [held, limit] = [consumer.messages_unacknowledged ?? 0, consumer.prefetch_count];
  return h(
    'span.inline-meter',
    {},
    number(held),
    limit > 0 && [` of ${number(limit)}`, meter(held / limit, isStalled(consumer) ? 'warning' : 'ok')],
  );
}

/** @param {'queue' | 'connection'} page The object whose consumers are listed. @returns {import('../../ui/table.js').Layout<Api.Consumer>} */
export const consumerLayout = (page) => ({
  label: 'Consumers',
  key: (consumer) => `${consumer.channel_details.name} ${consumer.consumer_tag}`,
  empty: 'There are no consumers.',
  columns: [
    {
      title: 'Status',
      cell: (consumer) =>
        isStalled(consumer)
          ? status('warning', 'Prefetch full')
          : consumer.active
            ? status('ok', 'Active')
            : status('idle', 'Standby'),
    },
    {
      title: 'Consumer',
      kind: 'main',
      cell: ({ consumer_tag, queue, channel_details }) => [
        code(consumer_tag),
        caption(
          page === 'queue'
            ? objectLink('connection', { name: channel_details.connection_name ?? '' })
            : objectLink('queue', queue),
        ),
      ],
    },
    numeric('Prefetch in use', prefetch),
    numeric('Acknowledged', (consumer) => amount(rateOf(consumer.ack_details), rate)),
    numeric('Last acknowledgement', (consumer) => amount(consumer.last_ack_at, (time) => `${age(time)} ago`)),
  ],
});
