// The panel of one message in a queue, with its actions.

import { post, respond } from '../../lib/api.js';
import { bytes } from '../../lib/format.js';
import { forbids } from '../../lib/session.js';
import { announce, report } from '../../ui/notices.js';
import { queueUrl } from '../../ui/objects.js';
import { button, callout, download, panel, row } from '../../ui/parts.js';
import { bodyOf, deathsOf, messageContent, SHOWN_BYTES } from './content.js';
import { editMessage } from './edit.js';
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
  return /** @type {const} */ (['retry', 'move', 'discard']).map((operation) => {
    const [{ verb }, deletes] = [OPERATIONS[operation], operation === 'discard'];
    return (
      (canRetry || operation !== 'retry') &&
      button(`${verb} ${suffix}`.trim(), () => openTransfer(operation, [queue], filters, changed), {
        kind: deletes ? 'danger' : '',
        denied: denied || (deletes ? '' : forbidsMoving(queue)),
        label: label && `${verb} ${label}`,
      })
    );
  });
}

/** @param {Named} queue @param {Api.Message} message */
async function downloadBody(queue, message) {
  const parts = [new Blob([bodyOf(message).data.slice()])];
  for (let offset = parts[0].size; offset < message.payload_bytes; ) {
    announce(`Downloading: ${bytes(offset)} of ${bytes(message.payload_bytes)}`);
    const part = await (await respond(post(`${queueUrl(queue)}/body`, { id: message.id, offset }))).blob();
    if (!part.size) throw new Error('The broker sent an incomplete body.');
    parts.push(part);
    offset += part.size;
  }
  download('message.bin', parts);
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
            !state && [
              button(canRetry ? 'Edit and retry' : 'Edit', () => editMessage(queue, message, changed), {
                kind: 'primary',
                denied: forbidsMoving(queue),
              }),
              transferButtons(queue, { ids }, { canRetry, changed }),
            ],
            button('Download', () => report(downloadBody(queue, message), 'Downloaded the body.')),
          )
        : scan.isComplete && callout('warning', 'The message is no longer in the queue.'),
      content?.(),
    );
  };
}
