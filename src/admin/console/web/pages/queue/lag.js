// The largest lag among the readers of a stream.

import { plural } from '../../lib/format.js';
import { visibleName } from '../../lib/text.js';
import { rangeQuery } from '../../ui/chart.js';

/** @param {Api.StreamOffsets} [offsets] */
const slowestReader = (offsets) => offsets?.readers.toSorted((left, right) => right.lag - left.lag)[0];

/** @param {Api.StreamOffsets} [offsets] */
export function describeLag(offsets) {
  const reader = slowestReader(offsets);
  if (!reader?.lag) return '';
  return ` The slowest reader, ${visibleName(reader.name)}, is ${plural(reader.lag, 'message')} behind.`;
}

/**
 * The broker keeps no samples of the lag, so they are collected while the page is open.
 * @param {{data?: Api.StreamOffsets, updatedAt: number}} poll
 */
export function lagHistory(poll) {
  /** @type {import('../../lib/series.js').Point[]} */
  let points = [];
  return () => {
    const { lengths_age, lengths_incr } = rangeQuery();
    const time = poll.updatedAt - (poll.updatedAt % (1000 * lengths_incr));
    points = points.filter((point) => point.time < time && point.time >= time - 1000 * lengths_age);
    if (poll.data) points.push({ time, value: slowestReader(poll.data)?.lag ?? 0 });
    return points;
  };
}
