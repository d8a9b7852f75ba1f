// The problems that the broker has found, and the resources whose alarms are the most urgent ones.

import { h } from '../lib/dom.js';
import { age, bytes, dateTime } from '../lib/format.js';
import { href } from '../lib/router.js';
import { labelOf } from '../lib/text.js';
import { icon } from './icons.js';
import { objectLink, vhostTag } from './objects.js';
import { commaList, meter, muted, status } from './parts.js';

/** @type {Partial<Record<Api.Finding['code'], string>>} */
const TITLES = {
  node_away: 'Node unavailable',
  limit_refuses: 'Full, refusing',
  limit_drops: 'Full, dropping',
  discards: 'Discarding',
  unroutable: 'Unroutable messages',
  dead_letter_exchange: 'No dead-letter route',
  dead_letters: 'Dead-lettering',
};

/** @param {Api.Finding['code']} code */
export const findingTitle = (code) => TITLES[code] ?? labelOf(code);

/** @param {Api.Finding} finding */
export const findingKey = ({ code, object }) => JSON.stringify([code, object]);

/** @param {Api.Finding} finding */
function findingItem(finding) {
  const { code, severity, object, since, summary, action, related } = finding;
  return h(
    'li',
    { key: findingKey(finding), class: severity },
    icon(severity),
    h(
      'div',
      {},
      h(
        'p',
        {},
        h('strong', {}, findingTitle(code)),
        muted(` · ${object.kind} `),
        objectLink(object.kind, object),
        vhostTag(object),
      ),
      h(
        'p',
        {},
        summary,
        related.length > 0 && [' Largest queues: ', commaList(related.map((queue) => objectLink(queue.kind, queue)))],
      ),
      h(
        'p.muted',
        {},
        action.split('`').map((part, index) => (index % 2 ? h('code', {}, part) : part)),
        ' ',
        code === 'dead_letters' && h('a', { href: href(['dead-letters']) }, 'Inspect dead letters'),
        code === 'configuration_refused' && h('a', { href: href(['settings']) }, 'Show the configuration'),
      ),
    ),
    h('span.caption', { title: `Since ${dateTime(since)}` }, `${labelOf(severity)} · ${age(since)}`),
  );
}

/** @param {Api.Finding[]} findings */
export const findingList = (findings) => h('ul.findings', { 'aria-label': 'Findings' }, findings.map(findingItem));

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
      gauge('Memory', `${bytes(mem_used)} of ${bytes(mem_limit)}`, mem_used / mem_limit, mem_alarm),
    typeof disk_free === 'number' &&
      gauge(
        'Disk',
        `${bytes(disk_free)} free, alarm at ${bytes(disk_free_limit ?? 0)}`,
        (disk_free_limit ?? 0) / disk_free,
        disk_free_alarm,
      ),
  ];
}
