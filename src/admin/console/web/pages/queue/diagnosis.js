// Says in a sentence or two why a queue is growing, or that it is not.

import { bytes, duration, plural, rate } from '../../lib/format.js';
import { rateOf } from '../../lib/series.js';
import { visibleName } from '../../lib/text.js';
import { shortNodeName } from '../../ui/objects.js';

/** The nodes of a queue's replicas that are offline. @param {Api.Queue} queue */
export const offlineReplicas = ({ members = [], online = [] }) => members.filter((node) => !online.includes(node));

/** Whether messages wait while the consumers hold others and take no more. @param {Api.Queue} queue */
export const isHeldUp = (queue) =>
  queue.state !== 'paused' &&
  !!(queue.messages_ready && queue.messages_unacknowledged) &&
  !rateOf(queue.message_stats?.deliver_get_details);

/** @param {Api.Queue} queue */
function outage(queue) {
  if (queue.group === undefined) return `its node ${shortNodeName(queue.node)} is down`;
  const offline = offlineReplicas(queue).map(shortNodeName).join(', ');
  return `its replicas have no leader${offline && ` (offline: ${offline})`}`;
}

/** The value of a limit, or infinity if the queue has none. @param {Api.Queue} queue @param {string} name */
const limitOf = ({ effective_settings }, name) =>
  Number(effective_settings?.find((setting) => setting.name === name)?.value ?? Infinity);

/** The messages that still fit under the queue's limits. @param {Api.Queue} queue */
function capacityLeft(queue) {
  const { messages_ready = 0, message_bytes_ready = 0 } = queue;
  const averageBytes = Math.max(message_bytes_ready / messages_ready, 1);
  return Math.min(
    limitOf(queue, 'max-length') - messages_ready,
    (limitOf(queue, 'max-length-bytes') - message_bytes_ready) / averageBytes,
  );
}

/** @param {Api.Queue} queue */
function trend(queue) {
  const [growth, left] = [rateOf(queue.messages_ready_details), capacityLeft(queue)];
  if (left < 1) return 'the queue is at its limit';
  if (growth < 0 && !rateOf(queue.message_stats?.deliver_get_details)) return 'the backlog shrinks without deliveries';
  if (growth < 0) return `the backlog clears in ${duration((1000 * (queue.messages_ready ?? 0)) / -growth)}`;
  if (growth === 0) return `the backlog is steady at ${plural(queue.messages_ready ?? 0, 'message')}`;
  return Number.isFinite(left)
    ? `the limit is reached in ${duration((1000 * left) / growth)}`
    : `the backlog grows by ${rate(growth)}`;
}

/** Names the limit on delivery that holds the messages back, if there is one. @param {Api.Queue} queue */
function reachedLimit(queue) {
  const [perSecond, unacknowledged] = [limitOf(queue, 'max-delivery-rate'), limitOf(queue, 'max-unacked')];
  if ((queue.messages_unacknowledged ?? 0) >= unacknowledged)
    return `The queue has reached its limit of ${plural(unacknowledged, 'unacknowledged message')}.`;
  // A sample covers a few seconds, so it can miss a delivery at a low rate.
  const isReached = rateOf(queue.message_stats?.deliver_get_details) + 0.5 >= 0.9 * perSecond;
  if (isReached) return `The queue limits its deliveries to ${perSecond} per second.`;
  const [perKey, held] = [limitOf(queue, 'max-unacked-per-key'), queue.messages_unacknowledged ?? 0];
  // A consumer that holds nothing would get a message if any waiting key were below its limit.
  const hasIdleConsumer = held < (queue.consumers ?? 0);
  const areKeysFull = held >= perKey && (hasIdleConsumer || queue.finding?.summary.includes('max-unacked-per-key'));
  return areKeysFull && `The waiting keys have reached their limit of ${plural(perKey, 'unacknowledged message')}.`;
}

/** @param {Api.Queue} queue */
function cause(queue) {
  if (queue.state === 'paused') return '';
  if (!queue.consumers && queue.reserved_for) return 'The messages wait for an MQTT client that is offline.';
  if (!queue.consumers)
    return queue.dead_letter_sources?.length ? 'Dead letters wait here.' : 'The queue has no consumers.';
  const limit = reachedLimit(queue);
  if (limit) return limit;
  if (rateOf(queue.message_stats?.deliver_get_details) > 0) {
    return rateOf(queue.messages_ready_details) > 0 ? 'The consumers are slower than the publishers.' : '';
  }
  return queue.messages_unacknowledged
    ? `The consumers hold ${plural(queue.messages_unacknowledged, 'unacknowledged message')} and take no more.`
    : 'The consumers are not taking messages.';
}

/** @param {Api.Queue} queue */
function delays({ messages_delayed: count, next_delivery_at: due }) {
  if (!count) return '';
  const next = due ? `; the next is due in ${duration(Math.max(due - Date.now(), 0))}` : '';
  return `${plural(count, 'message')} ${count === 1 ? 'is' : 'are'} delayed${next}.`;
}

/** @param {Api.Queue} stream */
function retention(stream) {
  const [maxAge, maxBytes] = [
    stream.effective_settings?.find(({ name }) => name === 'max-age')?.value,
    limitOf(stream, 'max-length-bytes'),
  ];
  const limits = [maxAge && `for ${maxAge}`, Number.isFinite(maxBytes) && `up to ${bytes(maxBytes)}`].filter(Boolean);
  return limits.length
    ? `The stream keeps its messages ${limits.join(', ')}.`
    : 'The stream has no retention, and keeps every message.';
}

/** @param {Api.Queue} queue */
function traffic(queue) {
  const [incoming, outgoing] = [
    rateOf(queue.message_stats?.publish_details),
    rateOf(queue.message_stats?.deliver_get_details),
  ];
  if (queue.type === 'stream') return `In ${rate(incoming)}, out ${rate(outgoing)}. ${retention(queue)}`;
  // Deliveries alone would make a consumer that fails on every message look fast.
  const acknowledged = rateOf(queue.message_stats?.deliver_details)
    ? `, acknowledged ${rate(rateOf(queue.message_stats?.ack_details))}`
    : '';
  const flow = `In ${rate(incoming)}, out ${rate(outgoing)}${acknowledged}`;
  if (queue.delayed_exchange)
    return `The queue holds the messages of the delayed exchange ${visibleName(queue.delayed_exchange)}. ${delays(queue)}`;
  if (queue.reserved_for === 'state')
    return queue.name === 'amq.mqtt.retained'
      ? `The queue holds ${plural(queue.messages ?? 0, 'retained MQTT message')}, one per topic.`
      : 'The queue holds wills or other state of MQTT sessions.';
  if (queue.messages_ready) return [`${flow}; ${trend(queue)}.`, cause(queue), delays(queue)].filter(Boolean).join(' ');
  if (incoming || outgoing || queue.messages) return `${flow}; no message is ready. ${delays(queue)}`.trim();
  return delays(queue) || 'The queue is empty and idle.';
}

/** @param {Api.Queue} queue */
export function diagnose(queue) {
  if (queue.state === 'down') return `The queue is unavailable, because ${outage(queue)}.`;
  return queue.state === 'paused' ? `The queue is paused. ${traffic(queue)}` : traffic(queue);
}
