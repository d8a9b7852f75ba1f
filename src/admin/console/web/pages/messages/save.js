// Saves messages as files.

import { post, respond, send } from '../../lib/api.js';
import { bytes, plural } from '../../lib/format.js';
import { announce } from '../../ui/notices.js';
import { queueUrl } from '../../ui/objects.js';
import { download } from '../../ui/parts.js';
import { bodyOf } from './content.js';

/** @import {Named} from '../../ui/objects.js' */

/** The browser holds a whole export before it saves it. */
const EXPORT_BYTES = 256 << 20;

/** @param {string} name */
const safeName = (name) => name.replace(/[^\w-]+/g, '_').slice(0, 80);

/** A publisher must not be able to choose an extension that runs when it is opened. @param {Api.Message} message */
function fileName({ properties: { message_id, content_type = '', content_encoding } }) {
  const extension = content_type.includes('json') ? 'json' : content_type.startsWith('text/') ? 'txt' : 'bin';
  return `${safeName(message_id || 'message')}.${extension}${content_encoding?.startsWith('gzip') ? '.gz' : ''}`;
}

/** @param {Named} queue @param {Api.Message} message */
export async function downloadBody(queue, message) {
  const parts = [new Blob([bodyOf(message).data.slice()])];
  for (let offset = parts[0].size; offset < message.payload_bytes;) {
    announce(`Downloading: ${bytes(offset)} of ${bytes(message.payload_bytes)}`);
    const part = await (
      await respond(post(`${queueUrl(queue)}/body`, { id: message.id, offset, delayed: !!message.due_at }))
    ).blob();
    if (!part.size) throw new Error('The broker sent an incomplete body.');
    parts.push(part);
    offset += part.size;
  }
  download(fileName(message), parts);
}

/**
 * Saves all matching messages as JSON Lines, or fails without saving any.
 * @param {AbortSignal} lifetime @param {Named} queue @param {import('./scan.js').Filters} filters
 */
export async function exportMessages(lifetime, queue, filters) {
  const [parts, request] = [/** @type {Blob[]} */ ([]), { ...filters, paged: true, typed: true, count: 10_000 }];
  let [count, size, position] = [0, 0, {}];
  for (;;) {
    /** @type {Api.MessagePage} */
    const page = await send(post(`${queueUrl(queue)}/browse`, { ...request, ...position }), lifetime);
    const part = new Blob(page.items.map((message) => `${JSON.stringify(message)}\n`));
    parts.push(part);
    [count, size, position] = [count + page.items.length, size + part.size, { after: page.next, until: page.until }];
    if (size > EXPORT_BYTES)
      throw new Error(
        `An export can have ${bytes(EXPORT_BYTES)}. Narrow the search, or use fairlead ctl queues browse.`,
      );
    if (page.next === null) return download(`${safeName(queue.name)}.jsonl`, parts);
    announce(`Exporting: ${plural(count, 'message')} so far`);
  }
}
