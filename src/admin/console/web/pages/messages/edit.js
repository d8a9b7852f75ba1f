// Edits one message and sends it on. Only the changes are sent, so the broker keeps everything else byte for byte.

import { ApiError, post, send } from '../../lib/api.js';
import { difference, indentJson, isJson, toBase64 } from '../../lib/body.js';
import { h } from '../../lib/dom.js';
import { bytes } from '../../lib/format.js';
import { visibleName } from '../../lib/text.js';
import { openAction } from '../../ui/dialog.js';
import { Entries } from '../../ui/entries.js';
import { Form } from '../../ui/form.js';
import { queueUrl, suggestNames } from '../../ui/objects.js';
import { button, callout, muted, preformatted, row } from '../../ui/parts.js';
import { bodyOf, deathsOf, headersOf, SHOWN_BYTES } from './content.js';
import { Scan } from './scan.js';
import { KEEP_KEY } from './transfer.js';

/** @import {Entry} from '../../ui/entries.js' */
/** @import {Named} from '../../ui/objects.js' */

/** The headers that the broker maintains. */
const HISTORY = /^x-(death$|(first|last)-death-|edited-by$)/;
/** The characters shown on each side of a change. */
const CONTEXT = 120;

/**
 * A text area turns every line ending into a line feed. Bodies that could not be restored from that are edited in base64.
 * @param {Api.Message} message
 */
function editableBody(message) {
  const { data, text } = bodyOf(message);
  const ending = text?.includes('\r') ? '\r\n' : '\n';
  const shown = text?.replace(/\r\n?/g, '\n');
  if (shown === undefined || shown.replaceAll('\n', ending) !== text)
    return { original: toBase64(data), encoding: 'base64', ending: '' };
  return { original: shown, encoding: 'string', ending };
}

/** @param {string} original @param {string} edited */
function bodyChange(original, edited) {
  const { before, removed, added, after } = difference(original, edited);
  return h(
    'div',
    {},
    before.length > CONTEXT && '…',
    before.slice(-CONTEXT),
    removed && h('del', {}, removed),
    added && h('ins', {}, added),
    after.slice(0, CONTEXT),
    after.length > CONTEXT && '…',
  );
}

/**
 * Finds a message again after a restart or a failover has ended its id. Its body and properties must be identical.
 * @param {AbortSignal} stop @param {Named} queue @param {Api.Message} message
 */
async function findAgain(stop, queue, message) {
  const identity = (/** @type {Api.Message} */ it) =>
    JSON.stringify([it.exchange, it.payload_bytes, it.payload, it.properties]);
  const { text, isTruncated } = bodyOf(message);
  if (isTruncated) return undefined;
  const request = {
    paged: true,
    typed: true,
    count: 100,
    truncate: SHOWN_BYTES,
    routing_key: message.routing_key,
    body_contains: [...(text ?? '')].slice(0, 200).join('') || undefined,
  };
  const wanted = identity(message);
  /** @type {Scan<Api.MessagePage>} */
  const scan = new Scan(stop, `${queueUrl(queue)}/browse`, (pages) => {
    const last = pages.at(-1);
    if (last) last.items = last.items.filter((it) => identity(it) === wanted);
    return !last?.items.length && request;
  });
  await scan.run();
  return scan.pages.at(-1)?.items.find((it) => identity(it) === wanted)?.id;
}

/** @param {Named} queue @param {Api.Message} message @param {() => void} done */
export function editMessage(queue, message, done) {
  const lifetime = new AbortController();
  const { original, encoding, ending } = editableBody(message);
  const [death] = deathsOf(message);
  const form = new Form({ payload: original, destination: death ? '' : queue.name, keepKey: 'on' });
  const { values } = form;
  const suggestions = suggestNames(lifetime.signal, () => ['queues', queue.vhost, values.destination]);
  const headers = Entries.ofHeaders(Object.entries(headersOf(message)).filter(([name]) => !HISTORY.test(name)));
  const lineOf = (/** @type {Entry} */ { name, type, text }) => `${visibleName(name)}: ${text} (${type})`;
  const [namesBefore, linesBefore] = [new Set(headers.rows.map(({ name }) => name)), new Set(headers.rows.map(lineOf))];
  let { id } = message;

  const request = () =>
    post(`${queueUrl(queue)}/edit`, {
      id,
      destination: values.destination || undefined,
      ...(!values.keepKey && { keep_routing_key: false }),
      typed: true,
      headers: headers.value((entry) => !linesBefore.has(lineOf(entry))),
      remove_headers: [...namesBefore.difference(new Set(headers.rows.map(({ name }) => name)))],
      ...(values.payload !== original && {
        payload: values.payload.replaceAll('\n', ending),
        payload_encoding: encoding,
      }),
    });

  function changes() {
    const lines = new Set(headers.rows.map(lineOf));
    const marked = (/** @type {string} */ tag, /** @type {Set<string>} */ texts) =>
      [...texts].map((text) => h('div', {}, h(tag, {}, text)));
    const all = [
      values.payload !== original && bodyChange(original, values.payload),
      ...marked('del', linesBefore.difference(lines)),
      ...marked('ins', lines.difference(linesBefore)),
    ];
    return all.some(Boolean) ? all : muted('Nothing is changed yet.');
  }

  /** @param {AbortSignal} stop */
  async function run(stop) {
    try {
      /** @type {Api.Edited} */
      const { destination } = await send(request());
      return `Sent the edited message to ${visibleName(destination)}.`;
    } catch (error) {
      const found = error instanceof ApiError && error.status === 409 && (await findAgain(stop, queue, message));
      if (!found || found === id) throw error;
      id = found;
      throw new Error(
        'The queue has restarted or moved. It still holds an identical message; send again to edit that one.',
      );
    }
  }

  openAction({
    title: 'Edit message',
    form,
    lifetime,
    run,
    done,
    isWide: true,
    content: () => [
      bodyOf(message).isTruncated
        ? callout('idle', `A body of more than ${bytes(SHOWN_BYTES)} cannot be edited here. It is kept unchanged.`)
        : form.input('payload', encoding === 'base64' ? 'Body in base64' : 'Body', { rows: 12 }),
      isJson(values.payload) &&
        row(
          button('Format JSON', () => {
            values.payload = indentJson(values.payload);
          }),
        ),
      isJson(original) && !isJson(values.payload) && callout('warning', 'The body is no longer valid JSON.'),
      headers.view(),
      form.input('destination', 'Destination queue', {
        required: !death,
        suggestions: suggestions(),
        hint: `${death ? 'Leave it empty for the queue in which the message failed. ' : ''}The original is removed only after the destination queue has confirmed the message.`,
      }),
      form.checkbox('keepKey', KEEP_KEY),
    ],
    footer: () => [h('h3', {}, 'Changes'), preformatted('Changes', changes())],
    submit: () => (death && !values.destination ? 'Retry edited message' : 'Send edited message'),
    requests: () => [request()],
  });
}
