// An editor for tables of named values: arguments, policy definitions and message headers.

import { h } from '../lib/dom.js';
import { bytes, plain, spelledDuration } from '../lib/format.js';
import { QUEUE_SETTINGS } from '../lib/queue-settings.js';
import { labelOf } from '../lib/text.js';
import { datalist } from './form.js';
import { icon } from './icons.js';
import { button } from './parts.js';

/** @typedef {{name: string, type: string, text: string}} Entry */

const JSON_TYPES = ['string', 'number', 'boolean', 'json'];
const AMQP_TYPES = 'string bool i8 u8 i16 u16 i32 u32 i64 u64 f32 f64 decimal timestamp bytes array table void'.split(
  ' ',
);
let editors = 0;

/** @param {Entry} entry @param {string} [expected] The result's `typeof`. @returns {unknown} */
function parse({ name, text }, expected) {
  let value;
  try {
    value = JSON.parse(text);
  } catch {
    value = undefined;
  }
  if (value === undefined || (expected && typeof value !== expected)) {
    throw new Error(
      `The value of ${name} must be ${{ number: 'a number', boolean: 'true or false' }[expected ?? ''] ?? 'valid JSON'}.`,
    );
  }
  if (Number.isInteger(value) && !Number.isSafeInteger(value))
    throw new Error(`The value of ${name} is too large to send exactly.`);
  return value;
}

/** @param {Entry} entry */
const jsonValue = (entry) =>
  entry.type === 'string' ? entry.text : parse(entry, entry.type === 'json' ? undefined : entry.type);

/** Numbers stay strings, which the broker parses without rounding. @param {Entry} entry */
function typedValue(entry) {
  const { type, text } = entry;
  if (type === 'void') return { type, value: null };
  if (type === 'bool') return { type, value: parse(entry, 'boolean') };
  return { type, value: type === 'array' || type === 'table' ? parse(entry) : text };
}

/** The unit of each numeric setting. */
const UNITS = new Map(QUEUE_SETTINGS.map(([key, , unit]) => [key, unit || undefined]));

/** The unit of a setting or an argument, with a duration or a size in words. @param {Entry} entry */
function unitOf({ name, text }) {
  const unit = UNITS.get(name.replace(/^x-/, ''));
  const format = { Milliseconds: spelledDuration, Bytes: bytes }[unit ?? ''];
  return format && Number(text) > 0 ? `${unit} (${format(Number(text))})` : unit;
}

export class Entries {
  #id = `entries-${editors++}`;
  #noun;
  #types;
  #convert;
  #suggestions;
  /** @type {Entry | undefined} */
  #added;

  /** @param {string} noun @param {Entry[]} rows @param {string[]} types @param {(entry: Entry) => unknown} convert @param {Map<string, string>} suggestions */
  constructor(noun, rows, types, convert, suggestions = new Map()) {
    this.rows = rows;
    this.#noun = noun;
    this.#types = types;
    this.#convert = convert;
    this.#suggestions = suggestions;
  }

  /** @param {string} noun @param {Record<string, string>} suggestions Known names with their types. @param {object} table */
  static ofJson(noun, suggestions, table = {}) {
    const rows = Object.entries(table).map(([name, value]) => ({
      name,
      type: typeof value === 'object' ? 'json' : typeof value,
      text: plain(value),
    }));
    return new Entries(noun, rows, JSON_TYPES, jsonValue, new Map(Object.entries(suggestions)));
  }

  /** @param {[string, Api.TypedValue][]} headers */
  static ofHeaders(headers = []) {
    return new Entries(
      'header',
      headers.map(([name, { type, value }]) => ({ name, type, text: plain(value ?? '') })),
      AMQP_TYPES,
      typedValue,
    );
  }

  /** The table for a request. It throws if an entry is invalid. @param {(entry: Entry) => boolean} isWanted */
  value(isWanted = () => true) {
    const rows = this.rows.filter(({ name, text }) => name || text);
    const repeated = [...Map.groupBy(rows, ({ name }) => name)].find(([, group]) => group.length > 1);
    if (repeated) throw new Error(`The ${this.#noun} ${repeated[0]} is given twice.`);
    const wanted = rows.filter(isWanted);
    if (wanted.some(({ name }) => !name)) throw new Error(`Each ${this.#noun} must have a name.`);
    return Object.fromEntries(wanted.map((entry) => [entry.name, this.#convert(entry)]));
  }

  view() {
    const add = () => {
      this.#added = { name: '', type: 'string', text: '' };
      this.rows.push(this.#added);
    };
    return h(
      'fieldset.entries',
      {},
      h('legend', {}, `${labelOf(this.#noun).replace(/ty$/, 'tie')}s`),
      this.rows.map((entry, index) => this.#row(entry, index)),
      datalist(this.#id, [...this.#suggestions.keys()]),
      button(`Add ${this.#noun}`, add, { kind: 'link' }),
    );
  }

  /** @param {Entry} entry @param {number} index */
  #row(entry, index) {
    const which = `${this.#noun} ${index + 1}`;
    const unit = this.#suggestions.has(entry.name) && unitOf(entry);
    const change = (/** @type {Partial<Entry>} */ changes) => Object.assign(entry, changes);
    return h(
      'div.entry',
      {},
      h('input', {
        'aria-label': `Name of ${which}`,
        placeholder: 'Name',
        list: this.#id,
        value: entry.name,
        mounted: (element) => entry === this.#added && element.focus(),
        oninput: ({ target }) =>
          change({ name: target.value, type: this.#suggestions.get(target.value) ?? entry.type }),
      }),
      h(
        'select',
        {
          'aria-label': `Type of ${which}`,
          value: entry.type,
          oninput: ({ target }) => change({ type: target.value }),
        },
        this.#types.map((value) => h('option', { value }, value)),
      ),
      h('input', {
        'aria-label': `Value of ${which}`,
        'aria-describedby': unit ? `${this.#id}-${index}` : undefined,
        placeholder: entry.type === 'bytes' ? 'Base64' : 'Value',
        value: entry.text,
        oninput: ({ target }) => change({ text: target.value }),
      }),
      button(icon('close'), () => this.rows.splice(index, 1), { kind: 'quiet', label: `Remove ${which}` }),
      unit && h('small.muted', { id: `${this.#id}-${index}` }, unit),
    );
  }
}

/** The type of each queue setting. Its argument has the prefix `x-`. */
export const SETTING_TYPES = Object.fromEntries(QUEUE_SETTINGS.map(([key, type]) => [key, type]));

/** The same for the settings that a policy can give, and that can be changed in place. */
export const POLICY_KEY_TYPES = Object.fromEntries(
  QUEUE_SETTINGS.filter(([, , , isPolicyKey]) => isPolicyKey).map(([key, type]) => [key, type]),
);
