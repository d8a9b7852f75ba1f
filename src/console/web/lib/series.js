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
