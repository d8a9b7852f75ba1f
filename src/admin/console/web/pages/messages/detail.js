// The panel of one message in a queue, with its actions.

import { forbids } from '../../lib/session.js';
import { report } from '../../ui/notices.js';
import { queueUrl } from '../../ui/objects.js';
import { button, callout, panel, row } from '../../ui/parts.js';
import { bodyOf, deathsOf, messageContent, SHOWN_BYTES } from './content.js';
import { editMessage } from './edit.js';
import { downloadBody } from './save.js';
import { Scan } from './scan.js';
import { OPERATIONS, openTransfer } from './transfer.js';

/** @import {Named} from '../../ui/objects.js' */

/** Moving publishes through the default exchange. @param {Named} queue */
const forbidsMoving = (queue) => forbids('write', { ...queue, name: '' });

/**
 * The buttons that retry, move and delete the messages that `filters` selects.
 * @param {Named} queue @param {import('./scan.js').Filters} filters
 * @param {{canRetry: boolean, changed: () => void, suffix?: string, denied?: string, label?: string}} options `label` is for screen readers.
 */
export function transferButtons(queue, filters, { canRetry, changed, suffix = '', denied, label }) {
  /** @type {import('./transfer.js').Operation[]} */
  const operations = filters.state === 'delayed' ? ['deliver', 'discard'] : ['retry', 'move', 'discard'];
  return operations.map((operation) => {
    const [{ verb }, deletes] = [OPERATIONS[operation], operation === 'discard'];
    return (
      (canRetry || operation !== 'retry') &&
      button(
        `${verb} ${suffix || (deletes && !label ? 'message' : '')}`.trim(),
        () => openTransfer(operation, [queue], filters, changed),
        {
          kind: deletes ? 'danger' : '',
          denied: denied || (deletes ? '' : forbidsMoving(queue)),
          label: label && `${verb} ${label}`,
        },
      )
    );
  });
}

/**
 * Returns the view of the panel. The list has only the start of each body, so a longer one is read again.
 * @param {AbortSignal} lifetime @param {Named} queue @param {Api.Message} listed
 * @param {{state?: string, close: () => void, changed: () => void}} options
 */
export function messageDetail(lifetime, queue, listed, { state, close, changed }) {
  const ids = [listed.id ?? ''];
  const { isTruncated } = bodyOf(listed);
  /** @type {Scan<Api.MessagePage>} */
  const scan = new Scan(
    lifetime,
    `${queueUrl(queue)}/browse`,
    (pages) =>
      isTruncated && !pages.at(-1)?.items.length && { paged: true, typed: true, ids, state, truncate: SHOWN_BYTES },
  );
  void scan.run();
  const canRetry = deathsOf(listed).length > 0;
  /** @type {ReturnType<typeof messageContent> | undefined} */
  let content;
  return () => {
    const message = isTruncated ? scan.pages.at(-1)?.items[0] : listed;
    content ??= message && messageContent(message, queue.vhost);
    return panel(
      'Message',
      ids[0],
      close,
      scan.view(),
      message
        ? row(
            !state &&
              !message.arrived_at && [
                button(canRetry ? 'Edit and retry' : 'Edit', () => editMessage(queue, message, changed), {
                  kind: 'primary',
                  denied: forbidsMoving(queue),
                }),
                transferButtons(queue, { ids }, { canRetry, changed }),
              ],
            state === 'delayed' && transferButtons(queue, { ids, state }, { canRetry, changed }),
            button('Download', () => report(downloadBody(queue, message), 'Downloaded the body.')),
          )
        : scan.isComplete && callout('warning', 'The message is no longer in the queue.'),
      content?.(),
    );
  };
}
