// Shows the body, the history, the headers and the properties of a message.

import { bytesOf, decodedText, hexDump, indentJson, isJson, jsonSpans, textOf } from '../../lib/body.js';
import { h, redraw } from '../../lib/dom.js';
import { age, bytes, dateTime, plain, plural } from '../../lib/format.js';
import { labelOf, shorten, visibleName } from '../../lib/text.js';
import { announce } from '../../ui/notices.js';
import { objectLink } from '../../ui/objects.js';
import { amount, button, caption, code, facts, muted, preformatted, row } from '../../ui/parts.js';
import { numeric } from '../../ui/table.js';

/** @import {Child} from '../../lib/dom.js' */
/** @typedef {Record<string, Api.TypedValue>} TypedTable */

/** How much of a body is shown, and can be edited. */
export const SHOWN_BYTES = 64 * 1024;
/** Longer JSON is not coloured, because each redraw visits every token. */
const COLOURED_LENGTH = 20_000;

/** @param {Api.Message} message */
export const headersOf = (message) => /** @type {TypedTable} */ (message.properties.headers ?? {});
/** @param {Api.TypedValue} [typed] */
const itemsOf = (typed) => (typed?.type === 'array' ? /** @type {Api.TypedValue[]} */ (typed.value) : []);
/** @param {Api.TypedValue} typed */
const tableOf = (typed) => (typed.type === 'table' ? /** @type {TypedTable} */ (typed.value) : {});

/** @param {Api.Message} message */
const parkingReason = (message) =>
  message.routing_key.endsWith('.parked') ? plain(headersOf(message)['x-bridge-reason']?.value ?? '') : '';
/** The routing key of a parked message is the name of its parking queue. @param {Api.Message} message */
const originalKey = (message) =>
  parkingReason(message) ? plain(headersOf(message)['x-bridge-routing-key']?.value ?? '') : message.routing_key;

const REASONS = new Map(Object.entries({ maxlen: 'Queue full', delivery_limit: 'Too many deliveries' }));
/** @param {string} reason */
export const reasonTitle = (reason) => REASONS.get(reason) ?? labelOf(reason);

/** The entries of `x-death`, newest first. A publisher can put anything into that header. @param {Api.Message} message */
export function deathsOf(message) {
  const entries = itemsOf(headersOf(message)['x-death'])
    .map(tableOf)
    .filter((entry) => entry.queue?.type === 'string');
  return entries.map(({ queue, reason, count, time }) => ({
    queue: String(queue.value),
    reason: reasonTitle(plain(reason?.value ?? 'failed')),
    count: Number(plain(count?.value ?? 1)),
    time: 1000 * Number(plain(time?.value)),
  }));
}

/** @type {WeakMap<Api.Message, {data: Uint8Array, isTruncated: boolean, text: string | null}>} */
const decoded = new WeakMap();

/** The body, decoded once. Its `text` is null if it is binary. @param {Api.Message} message */
export function bodyOf(message) {
  let body = decoded.get(message);
  if (!body) {
    const data = bytesOf(message);
    const isTruncated = data.length < message.payload_bytes;
    body = { data, isTruncated, text: textOf(data, isTruncated) };
    decoded.set(message, body);
  }
  return body;
}

/** @param {Api.Message} message */
export function preview(message) {
  const { text } = bodyOf(message);
  return text === null ? '(binary)' : shorten(text, 120).replace(/\s+/g, ' ').trim() || '(empty)';
}

/** @param {(message: Api.Message) => unknown} open @param {boolean} withDeaths @param {Api.Message[]} [messages] @returns {(import('../../ui/table.js').Column<Api.Message> | false)[]} */
export const messageColumns = (open, withDeaths, messages = []) => [
  {
    title: 'Body',
    kind: 'main',
    cell: (message) => button(code(preview(message)), () => open(message), { kind: 'link preview' }),
  },
  messages.some(({ arrived_at }) => arrived_at) && numeric('Offset', ({ offset }) => String(offset)),
  messages.some(({ arrived_at }) => arrived_at) && {
    title: 'Arrived',
    cell: ({ arrived_at }) => amount(arrived_at, dateTime),
  },
  // The bodies of many applications all begin with the same envelope.
  messages.some(({ properties }) => properties.message_id) && {
    title: 'Message id',
    cell: ({ properties }) => code(shorten(plain(properties.message_id ?? ''), 36)),
  },
  { title: 'Routing key', cell: (message) => code(shorten(originalKey(message), 32)) },
  messages.some(parkingReason) && { title: 'Parked because', cell: (message) => shorten(parkingReason(message), 80) },
  withDeaths && { title: 'Reason', cell: (message) => shorten(deathsOf(message)[0]?.reason ?? '', 24) },
  withDeaths && numeric('Failed', (message) => amount(deathsOf(message)[0]?.time, (time) => `${age(time)} ago`)),
  messages.some(({ due_at }) => due_at) && { title: 'Due', cell: ({ due_at }) => amount(due_at, dateTime) },
  messages.some(({ failures }) => failures) && numeric('Failures', ({ failures }) => amount(failures)),
  numeric('Size', (message) => bytes(message.payload_bytes)),
];

/** @param {string} name @returns {import('../../ui/table.js').Column<Api.Message>} */
export const headerColumn = (name) => ({
  title: shorten(visibleName(name), 32),
  cell: (message) => {
    const headers = headersOf(message);
    if (!Object.hasOwn(headers, name)) return code('');
    const { type, value } = headers[name];
    // The first line of a stack trace names the error.
    return type === 'array' || type === 'table'
      ? muted(type)
      : code(
          shorten(
            plain(value)
              .trim()
              .split(/[\r\n]/)[0],
            80,
          ),
        );
  },
});

/** @param {Api.TypedValue} typed @returns {Child} */
function typedValue(typed) {
  const { type, value } = typed;
  if (type === 'array' || type === 'table') {
    return h(
      'details',
      {},
      h('summary', {}, type),
      typedFacts(Object.entries(type === 'array' ? itemsOf(typed) : tableOf(typed))),
    );
  }
  if (type === 'string' && /\n|^.{200}/.test(String(value))) {
    return h('details', { open: true }, h('summary', {}, type), preformatted('Value', String(value)));
  }
  return [code(plain(value)), h('span.tag', {}, type), type === 'timestamp' && caption(dateTime(1000 * Number(value)))];
}

/** @param {[string, Api.TypedValue][]} entries */
const typedFacts = (entries) => facts(entries.map(([name, value]) => [code(name), typedValue(value)]));

/** @param {Api.Message} message @param {string} vhost */
function metadata(message, vhost) {
  const { headers: _, delivery_mode, timestamp, ...properties } = message.properties;
  const [deaths, headers] = [deathsOf(message), Object.entries(headersOf(message))];
  /** @type {[string, Child][]} */
  const others = Object.entries(properties).map(([name, value]) => [labelOf(name), code(plain(value))]);
  return [
    deaths.length > 0 && [
      h('h3', {}, 'Failures'),
      h(
        'ol.timeline',
        {},
        deaths.map(({ queue, reason, count, time }) =>
          h(
            'li',
            {},
            h('strong', {}, reason),
            ' in ',
            objectLink('queue', { vhost, name: queue }),
            caption(`${dateTime(time)} · ${plural(count, 'time')}`),
          ),
        ),
      ),
    ],
    h('h3', {}, 'Properties'),
    facts([
      ['Exchange', objectLink('exchange', { vhost, name: message.exchange })],
      ['Routing key', code(message.routing_key)],
      ['Persistent', delivery_mode === 2 ? 'Yes' : 'No'],
      ['Redelivered', message.redelivered && 'Yes'],
      ['Due', !!message.due_at && dateTime(message.due_at)],
      ['Timestamp', timestamp !== undefined && [code(String(timestamp)), caption(dateTime(1000 * Number(timestamp)))]],
      ...others,
    ]),
    headers.length > 0 && [h('h3', {}, 'Headers'), typedFacts(headers)],
  ];
}

/** @param {string} text @returns {Child} */
const coloured = (text) =>
  text.length <= COLOURED_LENGTH && isJson(text)
    ? jsonSpans(text).map((span) => (span.kind ? h(`span.json-${span.kind}`, {}, span.text) : span.text))
    : text;

/** @param {string} text */
async function copyBody(text) {
  try {
    await navigator.clipboard.writeText(text);
    announce('Copied the body as shown.');
  } catch {
    // Without HTTPS there is no clipboard API.
    const body = document.querySelector('pre[aria-label="Body"]');
    if (body) getSelection()?.selectAllChildren(body);
    announce('The browser does not allow copying here. The body is selected, so you can copy it with the keyboard.');
  }
}

/** Returns the view of a message. @param {Api.Message} message @param {string} vhost */
export function messageContent(message, vhost) {
  const { data, isTruncated, text } = bodyOf(message);
  const formats = new Map();
  if (text !== null && !isTruncated && isJson(text)) formats.set('JSON', indentJson(text));
  if (text !== null) formats.set('Text', text);
  formats.set('Hex', hexDump(data));
  let [format] = formats.keys();
  void decodedText(data, message.properties, SHOWN_BYTES).then((readable) => {
    if (readable === null) return;
    format = 'Decoded';
    formats.set(format, isJson(readable) ? indentJson(readable) : readable);
    redraw();
  });
  return () => [
    h(
      'div.card-title',
      {},
      h('h3', {}, 'Body ', muted(bytes(message.payload_bytes))),
      row(
        [...formats.keys()].map((name) =>
          button(
            name,
            () => {
              format = name;
            },
            { kind: 'quiet', pressed: name === format },
          ),
        ),
        button('Copy', () => copyBody(formats.get(format)), { kind: 'quiet' }),
      ),
    ),
    preformatted('Body', (format === 'Text' ? text : coloured(formats.get(format))) || muted('(empty)')),
    isTruncated && caption(`Only the first ${bytes(SHOWN_BYTES)} are shown.`),
    metadata(message, vhost),
  ];
}
