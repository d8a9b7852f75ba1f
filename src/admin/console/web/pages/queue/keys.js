// The keys of a fair queue that have the largest backlogs.

import { remove } from '../../lib/api.js';
import { h } from '../../lib/dom.js';
import { bytes, duration, number, plural } from '../../lib/format.js';
import { forbids } from '../../lib/session.js';
import { visibleName } from '../../lib/text.js';
import { queueUrl } from '../../ui/objects.js';
import { button, card, code, loaded, muted } from '../../ui/parts.js';
import { openWithPreview } from '../../ui/preview.js';
import { numeric, table } from '../../ui/table.js';

/** @param {Api.FairKey} item */
function nameOf({ key }) {
  if (typeof key !== 'string') return muted('All keys beyond the limit');
  return key ? code(visibleName(key)) : muted('No key');
}

/** @param {Api.Queue} queue @param {Api.FairKey} item */
function purgeKey(queue, item) {
  openWithPreview(
    {
      title: 'Purge key',
      isDestructive: true,
      content: () => h('p', {}, 'This permanently drops the ready messages of ', nameOf(item), '.'),
      submit: 'Purge key',
      requests: () => [remove(`${queueUrl(queue)}/keys?key=${encodeURIComponent(item.key ?? '')}`)],
      success: 'Purged the key.',
    },
    { hasNoInput: true },
  );
}

/** @param {Api.Queue} queue @param {import('../../lib/poll.js').Poll<Api.FairKeys>} poll */
export const keysTab = (queue, poll) =>
  loaded(poll, ({ header, total, keys }) =>
    card('Largest backlogs', [
      h('p', {}, `${plural(total, 'key')} with ready messages, by the header `, code(header), '.'),
      table(keys, {
        label: 'Keys',
        empty: 'No messages are ready.',
        columns: [
          { title: 'Key', kind: 'main', cell: nameOf },
          numeric('Ready', (item) => number(item.messages_ready)),
          numeric('Size', (item) => bytes(item.message_bytes_ready)),
          numeric('Unacknowledged', (item) => number(item.messages_unacknowledged)),
          numeric('Oldest', (item) => duration(item.oldest_seconds * 1000)),
          {
            title: 'Actions',
            cell: (item) =>
              item.exact && button('Purge key', () => purgeKey(queue, item), { denied: forbids('read', queue) }),
          },
        ],
      }),
    ]),
  );
