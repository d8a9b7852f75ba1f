// Line charts and sparklines. Series differ by dash pattern and label as well as by colour.

import { h } from '../lib/dom.js';
import { clock, compact, number, rate, usesUtc, zoneOffset } from '../lib/format.js';
import { param } from '../lib/router.js';
import { areaPath, axisTop, levels, linePath, rates, timeTicks } from '../lib/series.js';
import { amount, button, card, muted } from './parts.js';
import { choiceFilter, numeric, table } from './table.js';

/** @import {Child} from '../lib/dom.js' */
/** @typedef {{label: string, points: import('../lib/series.js').Point[]}} Series */

/** In seconds. The steps are those at which the broker keeps samples. */
const RANGES = [
  { id: '1m', label: 'Last minute', age: 60, step: 5 },
  { id: '', label: 'Last 10 minutes', age: 600, step: 5 },
  { id: '1h', label: 'Last hour', age: 3600, step: 60 },
  { id: '8h', label: 'Last 8 hours', age: 28_800, step: 600 },
  { id: '1d', label: 'Last day', age: 86_400, step: 1800 },
];
const STRETCHED = { viewBox: '0 0 100 100', preserveAspectRatio: 'none' };
/** The height of a label, as a percentage of the chart's. */
const LABEL_HEIGHT = 11;
/** The smallest change that fills the height of a sparkline, so that one message does not look like a trend. */
const SPARKLINE_RANGE = 10;
export const SPARKLINE_QUERY = { lengths_age: 120, lengths_incr: 10 };

/** The titles of the drawings that are shown as tables. */
const asTables = new Set();
/** The time under the pointer, which all charts share. */
let pointedTime = 0;

const range = () => RANGES.find(({ id }) => id === param('range')) ?? RANGES[1];
export const rangeFilter = () =>
  choiceFilter(
    'Time range',
    'range',
    RANGES.map(({ id, label }) => [id, label]),
  );

export function rangeQuery() {
  const { age, step } = range();
  return { lengths_age: age, lengths_incr: step, msg_rates_age: age, msg_rates_incr: step };
}

/** A card that switches between a drawing and a table. @param {string} title @param {() => Child} drawing @param {() => Child} tabular @param {Child} [note] */
export function figure(title, drawing, tabular, note) {
  const pressed = asTables.has(title);
  return card(
    title,
    pressed ? h('div.figure-table', { key: 'table' }, tabular()) : drawing(),
    note,
    button('Table', () => asTables.delete(title) || asTables.add(title), {
      kind: 'quiet',
      pressed,
      label: `Table of ${title}`,
    }),
  );
}

/** @param {Series} series @param {number} time */
const valueAt = ({ points }, time) => points.find((point) => point.time === time)?.value;

/** Labels at the ends of the lines, pushed upwards where they would overlap. @param {Series[]} series @param {number} top */
function endLabels(series, top) {
  let lowest = 100;
  const ends = series.map(({ label, points }, index) => ({
    label,
    index,
    y: 100 - (100 * (points.at(-1)?.value ?? 0)) / top,
  }));
  return ends
    .sort((left, right) => right.y - left.y || right.index - left.index)
    .map(({ label, index, y }) => {
      const placed = Math.min(y, lowest);
      lowest = placed - LABEL_HEIGHT;
      return h(`text.series-${index}`, { x: '100%', dx: 8, y: `${placed}%`, dy: 4 }, label);
    });
}

/** @param {number} start @param {number} end */
function timeLabels(start, end) {
  const ticks = timeTicks(start, end, zoneOffset(end));
  const { length } = ticks.some((time) => time % 60_000) ? 'hh:mm:ss' : 'hh:mm';
  return [
    ticks.map((time) =>
      h(
        'text.time',
        { x: `${(100 * (time - start)) / (end - start)}%`, y: '100%', dy: 20, 'text-anchor': 'middle' },
        clock(time).slice(0, length),
      ),
    ),
    usesUtc() && h('text', { x: '100%', dx: 32, y: '100%', dy: 20 }, 'UTC'),
  ];
}

/** @param {string} title @param {Series[]} series @param {number[]} times Newest first. */
function plot(title, series, times) {
  if (times.length < 2) return h('div.chart.placeholder', {}, muted('Collecting samples…'));
  const [end, step] = [times[0], 1000 * range().step];
  // A short history is stretched, but not so far that two samples look like a trend.
  const start = Math.min(times[times.length - 1], end - 11 * step);
  const top = axisTop(Math.max(...series.flatMap(({ points }) => points.map(({ value }) => value))));
  const pointer = `${(100 * (pointedTime - start)) / (end - start)}%`;
  return h(
    'div.chart',
    {},
    h(
      'svg',
      {
        role: 'img',
        'aria-label': `Chart of ${title}`,
        onpointermove: ({ clientX, currentTarget }) => {
          const { left, width } = currentTarget.getBoundingClientRect();
          pointedTime =
            times.find((time) => time <= start + ((clientX - left) / width) * (end - start) + step / 2) ?? 0;
        },
        onpointerleave: () => {
          pointedTime = 0;
        },
      },
      [0, 50, 100].map((y) => [
        h('line', { x2: '100%', y1: `${y}%`, y2: `${y}%` }),
        h('text', { x: -8, y: `${y}%`, dy: 4, 'text-anchor': 'end' }, compact(top * (1 - y / 100))),
      ]),
      timeLabels(start, end),
      times.includes(pointedTime) && h('line.pointer', { x1: pointer, x2: pointer, y2: '100%' }),
      h(
        'svg',
        STRETCHED,
        series.map(({ points }, index) =>
          h(`path.line.series-${index}`, { d: linePath(points, { start, end, step, top }) }),
        ),
      ),
      endLabels(series, top),
    ),
  );
}

/** The times of all samples, newest first. @param {Series[]} series */
const timesOf = (series) =>
  [...new Set(series.flatMap(({ points }) => points.map(({ time }) => time)))].sort((left, right) => right - left);

/**
 * @param {string} title @param {Series[]} series @param {(value: number) => string} format
 * @param {Series[]} [neighbours] The series of an adjacent chart, which gets the same time axis.
 */
export function chart(title, series, format, neighbours = []) {
  const times = timesOf(series);
  const time = times.includes(pointedTime) ? pointedTime : times[0];
  const values = series.map((line) => `${line.label} ${format(valueAt(line, time) ?? 0)}`);
  const columns = series.map((line) =>
    numeric(line.label, (/** @type {number} */ at) => amount(valueAt(line, at), format)),
  );
  return figure(
    title,
    () => plot(title, series, times.length < 2 ? times : timesOf([...series, ...neighbours])),
    () =>
      table(times, {
        label: title,
        key: String,
        columns: [{ title: 'Time', cell: clock }, ...columns],
        empty: 'There are no samples yet.',
      }),
    time === pointedTime && h('span.caption', {}, [clock(time), ...values].join(' · ')),
  );
}

/**
 * The two charts of a queue, a virtual host or the broker.
 * @param {Api.MessageStats | undefined} stats @param {Partial<Api.QueueTotals>} lengths
 * @param {import('../lib/series.js').Point[]} [lags] A stream shows its largest lag instead of a backlog.
 */
export function trafficCharts(stats, lengths, lags) {
  const flow = [
    { label: 'In', points: rates(stats?.publish_details) },
    { label: 'Out', points: rates(stats?.deliver_get_details) },
    ...(lags ? [] : [{ label: 'Acked', points: rates(stats?.ack_details) }]),
  ];
  const backlog = [
    { label: 'Ready', points: levels(lengths.messages_ready_details) },
    { label: 'Unacked', points: levels(lengths.messages_unacknowledged_details) },
  ];
  return h(
    'div.columns',
    {},
    chart('Messages per second', flow, rate, backlog),
    lags ? chart('Largest lag', [{ label: 'Lag', points: lags }], number) : chart('Backlog', backlog, number, flow),
  );
}

/** The ready messages, with a sparkline of the samples that `SPARKLINE_QUERY` requests. @param {Api.Queue} queue */
export function readyWithTrend({ messages_ready, messages_ready_details }) {
  const samples = levels(messages_ready_details);
  // On a scale from zero, the growth of a long queue would look flat.
  const lowest = Math.min(...samples.map(({ value }) => value));
  const points = samples.map(({ time, value }) => ({ time, value: value - lowest }));
  const [top, end] = [Math.max(...points.map(({ value }) => value)), points.at(-1)?.time ?? 0];
  const scale = {
    start: end - 1000 * SPARKLINE_QUERY.lengths_age,
    end,
    step: 1000 * SPARKLINE_QUERY.lengths_incr,
    top: Math.max(top, SPARKLINE_RANGE),
  };
  const line = linePath(points, scale);
  return [
    points.length > 3 &&
      top > 0 &&
      h(
        'svg.sparkline',
        { ...STRETCHED, 'aria-hidden': 'true' },
        h('path.area', { d: areaPath(line) }),
        h('path.line', { d: line }),
      ),
    h('span.trend-value', {}, amount(messages_ready)),
  ];
}
