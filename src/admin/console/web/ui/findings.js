// The problems that the broker has found, and the resources whose alarms are the most urgent ones.

import { h } from '../lib/dom.js';
import { age, bytes, dateTime, number, plural } from '../lib/format.js';
import { href } from '../lib/router.js';
import { can } from '../lib/session.js';
import { labelOf } from '../lib/text.js';
import { icon } from './icons.js';
import { objectLink, vhostTag } from './objects.js';
import { commaList, meter, muted, status } from './parts.js';

/** @type {Partial<Record<Api.Finding['code'], string>>} */
const TITLES = {
  node_away: 'Node unavailable',
  clock_differs: 'Wrong clock',
  mqtt_stalled: 'MQTT stalled',
  limit_refuses: 'Full, refusing',
  limit_drops: 'Full, dropping',
  discards: 'Discarding',
  unroutable: 'Unroutable messages',
  dead_letter_exchange: 'No dead-letter route',
  dead_letters: 'Dead-lettering',
  messages_old: 'Old messages',
  bridge_holds: 'Unreadable messages',
  bridge_parked: 'Parked messages',
};

/** @param {Api.Finding['code']} code */
export const findingTitle = (code) => TITLES[code] ?? labelOf(code);

/** @param {Api.Finding} finding */
export const findingKey = ({ code, object }) => JSON.stringify([code, object]);

/** Names and addresses follow the first quotation mark of a summary. */
const COUNTS = /(?<!["'].*)\d{4,}/g;
/** In the summaries of these findings, the numbers before any name are counts. */
const COUNTING = [
  'queue_paused',
  'no_consumers',
  'consumers_stalled',
  'falling_behind',
  'delivery_limited',
  'messages_old',
  'not_acknowledging',
  'redeliveries',
];
/** A queue's diagnosis already states these findings. */
const DIAGNOSED = ['no_consumers', 'consumers_stalled', 'queue_down'];
const OBJECTS_AT_FIRST = 3;

/** @param {Api.QueueFinding} finding */
export const findingSummary = ({ code, summary }) =>
  COUNTING.includes(code) ? summary.replace(COUNTS, (digits) => number(Number(digits))) : summary;

/** @param {Api.Finding} finding */
const subject = ({ object }) => [objectLink(object.kind, object), vhostTag(object)];

/** @param {Api.Finding} finding */
const description = (finding) => [
  findingSummary(finding),
  finding.related.length > 0 && [
    ' Largest queues: ',
    commaList(finding.related.map((queue) => objectLink(queue.kind, queue))),
  ],
];

/** @param {Api.Finding[]} findings */
function objectLines(findings) {
  const lines = findings.map((finding) =>
    h('p', { key: findingKey(finding) }, subject(finding), ': ', description(finding)),
  );
  const others = lines.splice(OBJECTS_AT_FIRST);
  return [lines, others.length > 0 && h('details', {}, h('summary', {}, `${others.length} more`), others)];
}

/** @param {string} key @param {Api.Finding[]} findings All of one kind. @param {boolean} isOnQueuePage */
function findingItem(key, findings, isOnQueuePage) {
  const [first, isMerged] = [findings[0], findings.length > 1];
  const { code, severity, object, action } = first;
  const since = Math.min(...findings.map((finding) => finding.since));
  const objects = isMerged
    ? muted(` · ${plural(findings.length, object.kind)}`)
    : [muted(` · ${object.kind} `), subject(first)];
  return h(
    'li',
    { key, class: severity },
    icon(severity),
    h(
      'div',
      {},
      h('p', {}, h('strong', {}, findingTitle(code)), !isOnQueuePage && objects),
      isMerged ? objectLines(findings) : !(isOnQueuePage && DIAGNOSED.includes(code)) && h('p', {}, description(first)),
      h(
        'p.muted',
        {},
        action.split('`').map((part, index) => (index % 2 ? h('code', {}, part) : part)),
        ' ',
        code === 'dead_letters' && h('a', { href: href(['dead-letters']) }, 'Inspect dead letters'),
        code === 'queue_down' && can('monitor') && h('a', { href: href(['cluster']) }, 'Show the nodes'),
        code === 'configuration_refused' && h('a', { href: href(['settings']) }, 'Show the configuration'),
      ),
    ),
    h('span.caption', { title: `Since ${dateTime(since)}` }, `${labelOf(severity)} · ${age(since)}`),
  );
}

/** One item for each kind of finding. @param {Api.Finding[]} findings @param {{isOnQueuePage?: boolean}} options */
export function findingList(findings, { isOnQueuePage = false } = {}) {
  const kinds = Map.groupBy(findings, ({ code, severity, object }) => `${code} ${severity} ${object.kind}`);
  return h(
    'ul.findings',
    { 'aria-label': 'Findings' },
    [...kinds].map(([key, group]) => findingItem(key, group, isOnQueuePage)),
  );
}

/** Memory and disk against their limits. A full bar means that publishers are blocked. @param {Api.Node | Api.Overview} node */
export function resources({ mem_used = 0, mem_limit, mem_alarm, disk_free, disk_free_limit, disk_free_alarm }) {
  /** @param {string} label @param {string} text @param {number} share @param {boolean} [isAlarm] */
  const gauge = (label, text, share, isAlarm) =>
    h(
      'div.gauge',
      {},
      isAlarm ? status('critical', `${label} alarm`) : h('span', {}, label),
      muted(text),
      meter(share, isAlarm ? 'critical' : share > 0.8 ? 'warning' : 'ok'),
    );
  return [
    mem_limit !== undefined &&
      gauge('Memory', `${bytes(mem_used)} in messages, alarm at ${bytes(mem_limit)}`, mem_used / mem_limit, mem_alarm),
    typeof disk_free === 'number' &&
      gauge(
        'Disk',
        `${bytes(disk_free)} free, alarm at ${bytes(disk_free_limit ?? 0)}`,
        (disk_free_limit ?? 0) / disk_free,
        disk_free_alarm,
      ),
  ];
}
