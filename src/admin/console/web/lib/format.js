// Numbers, sizes and times as text.

const WHOLE = new Intl.NumberFormat('en', { maximumFractionDigits: 0 });
const COMPACT = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 });
const UTC_KEY = 'fairlead.utc';

/** @param {number} value */
export const number = (value) => WHOLE.format(value);
/** @param {number} value */
export const compact = (value) => COMPACT.format(value);
/** @param {number} value */
const rounded = (value) => (Math.abs(value) < 10 ? String(Math.round(value * 10) / 10) : number(value));
/** @param {number} value Per second. */
export const rate = (value) => `${rounded(value)}/s`;
/** @param {number} count @param {string} noun */
export const plural = (count, noun) => `${number(count)} ${noun}${count === 1 ? '' : 's'}`;

/** @param {number} value */
export function bytes(value) {
  const power = Math.min(Math.floor(Math.log2(Math.max(value, 1)) / 10), 6);
  return `${rounded(value / 1024 ** power)} ${['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB', 'EiB'][power]}`;
}

/** @param {number} milliseconds */
export function duration(milliseconds) {
  const seconds = Math.max(milliseconds, 0) / 1000;
  if (seconds < 90) return `${number(seconds)} s`;
  if (seconds < 90 * 60) return `${number(seconds / 60)} min`;
  return seconds < 48 * 3600 ? `${number(seconds / 3600)} h` : `${number(seconds / 86_400)} days`;
}

/** A duration in words, such as "3.6 seconds". @param {number} milliseconds */
export function spelledDuration(milliseconds) {
  const units = Object.entries({ day: 86_400_000, hour: 3_600_000, minute: 60_000 });
  const [unit, size] = units.find(([, size]) => milliseconds >= size) ?? ['second', 1000];
  return (milliseconds / size).toLocaleString('en', { style: 'unit', unit, unitDisplay: 'long' });
}

/** @param {number} since Milliseconds since 1970. */
export const age = (since) => duration(Date.now() - since);

export const usesUtc = () => localStorage.getItem(UTC_KEY) === 'true';
/** @param {boolean} utc */
export const setUtc = (utc) => localStorage.setItem(UTC_KEY, String(utc));

/** The milliseconds by which the displayed time zone is ahead of UTC. @param {number} time */
export const zoneOffset = (time) => (usesUtc() ? 0 : new Date(time).getTimezoneOffset() * -60_000);

/** @param {number} time Milliseconds since 1970. */
export function dateTime(time) {
  const shifted = new Date(time + zoneOffset(time));
  if (Number.isNaN(shifted.getTime())) return 'not a valid date';
  return shifted.toISOString().replace('T', ' ').slice(0, -5) + (usesUtc() ? ' UTC' : '');
}

/** The time of day. @param {number} time */
export const clock = (time) => dateTime(time).slice(11);

/** A JSON value for display, with a string left unquoted. @param {unknown} value */
export const plain = (value) => (typeof value === 'string' ? value : JSON.stringify(value));

/** @param {object} table */
export const pairs = (table) =>
  Object.entries(table)
    .map(([name, value]) => `${name}: ${plain(value)}`)
    .join(', ');
