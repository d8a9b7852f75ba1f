// Turns the broker's samples into lines.

/** @typedef {{time: number, value: number}} Point */

/** The samples of a gauge, oldest first. @param {Api.Details} [details] @returns {Point[]} */
export const levels = (details) =>
  (details?.samples ?? []).map(({ timestamp, sample }) => ({ time: timestamp, value: sample })).reverse();

/** The changes of a counter per second. A counter that was reset leaves a gap. @param {Api.Details} [details] @returns {Point[]} */
export function rates(details) {
  const points = levels(details);
  return points
    .slice(1)
    .map(({ time, value }, index) => ({
      time,
      value: (1000 * (value - points[index].value)) / (time - points[index].time),
    }))
    .filter(({ value }) => value >= 0);
}

/** @param {Api.Details} [details] */
export const rateOf = (details) => details?.rate ?? 0;

/** The top of an axis: a round number whose half is round too. @param {number} highest */
export function axisTop(highest) {
  const unit = 10 ** Math.floor(Math.log10(Math.max(highest, 1)));
  return unit * ([2, 4, 6, 8].find((factor) => factor * unit >= highest) ?? 10);
}

/**
 * An SVG path in a square of 100 units. It is interrupted where points are more than one `step` apart.
 * @param {Point[]} points @param {{start: number, end: number, step: number, top: number}} scale
 */
export function linePath(points, { start, end, step, top }) {
  const commands = points.map(({ time, value }, index) => {
    const continues = index > 0 && time - points[index - 1].time <= 1.5 * step;
    const x = (100 * Math.max(time - start, 0)) / (end - start);
    return `${continues ? 'L' : 'M'}${x.toFixed(1)} ${(100 - (100 * value) / top).toFixed(1)}`;
  });
  return commands.join('');
}

/** The area below each uninterrupted part of a line. @param {string} line A result of `linePath`. */
export const areaPath = (line) => line.replace(/M([\d.]+)[^M]*/g, '$&V100H$1Z');

/** In seconds. */
const TICK_STEPS = [15, 20, 30, 60, 120, 180, 300, 600, 900, 1200, 1800, 3600, 7200, 10_800, 21_600];

/** At most five round times for an axis. @param {number} start @param {number} end @param {number} offset Of the time zone, in milliseconds. */
export function timeTicks(start, end, offset) {
  // Labels with seconds are wider, so fewer of them fit on a phone.
  const step = 1000 * (TICK_STEPS.find((seconds) => end - start <= 1000 * seconds * (seconds < 60 ? 4 : 5)) ?? 86_400);
  const last = end - ((end + offset) % step);
  return [4, 3, 2, 1, 0].map((index) => last - index * step).filter((time) => time > start);
}
