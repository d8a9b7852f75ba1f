// The values of a form, its controls, and the place of its error.

import { messageOf } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { visibleName } from '../lib/text.js';
import { callout } from './parts.js';

/** @import {Child, Props} from '../lib/dom.js' */

let forms = 0;

/** Fields are named as in the API, so that an error which names one appears beside it. @template {string} Field */
export class Form {
  error = '';
  /** Whether the user has changed a value. */
  isEdited = false;
  #id = `form-${forms++}`;
  /** @type {string | undefined} */
  #invalidField;

  /** @param {Record<Field, string>} values A checkbox is on unless its value is empty. */
  constructor(values) {
    this.values = values;
  }

  /** @param {unknown} error */
  fail(error) {
    this.error = messageOf(error);
    const isShown = (/** @type {string} */ field) => document.getElementById(`${this.#id}-${field}`);
    this.#invalidField = this.error
      .split(/[^\w-]+/)
      .slice(0, 4)
      .find(isShown);
  }

  /** The error, unless a field shows it. */
  generalError() {
    return (
      this.error &&
      !this.#invalidField &&
      h(
        'div',
        { role: 'alert', mounted: (element) => element.scrollIntoView({ block: 'nearest' }) },
        callout('critical', this.error),
      )
    );
  }

  /** @param {Field} field @param {string} label @param {Props & {hint?: string, suggestions?: string[]}} options */
  input(field, label, { suggestions, ...options } = {}) {
    const list = suggestions && `${this.#id}-${field}-list`;
    return [
      this.#field(options.rows ? 'textarea' : 'input', field, label, {
        autocomplete: 'off',
        autocapitalize: 'off',
        spellcheck: 'false',
        list,
        ...options,
      }),
      suggestions && datalist(list ?? '', suggestions),
    ];
  }

  /** @param {Field} field @param {string} label @param {(string | [string, string])[]} choices Values, or values with labels. */
  select(field, label, choices) {
    const labelled = choices.map((choice) => (typeof choice === 'string' ? [choice, visibleName(choice)] : choice));
    return this.#field(
      'select',
      field,
      label,
      {},
      labelled.map(([value, text]) => h('option', { value }, text)),
    );
  }

  /** @param {Field} field @param {string} label */
  checkbox(field, label) {
    return h(
      'label.checkbox',
      {},
      h('input', {
        type: 'checkbox',
        checked: !!this.values[field],
        onchange: ({ target }) => this.#set(field, target.checked ? 'on' : ''),
      }),
      label,
    );
  }

  /** @param {Field} field @param {string} value */
  #set(field, value) {
    this.values[field] = value;
    this.isEdited = true;
  }

  /** @param {string} tag @param {Field} field @param {string} label @param {Props & {hint?: string}} options @param {Child} [content] */
  #field(tag, field, label, { hint, ...props }, content) {
    const id = `${this.#id}-${field}`;
    const error = this.#invalidField === field && this.error;
    return h(
      'div.field',
      { key: field },
      h('label', { for: id }, label),
      h(
        tag,
        {
          ...props,
          id,
          value: this.values[field],
          'aria-invalid': !!error,
          'aria-describedby': !!(error || hint) && `${id}-note`,
          oninput: (event) => {
            this.#set(field, event.target.value);
            props.oninput?.(event);
          },
        },
        content,
      ),
      error
        ? h('p.error', { id: `${id}-note`, role: 'alert' }, error)
        : hint && h('div.caption', { id: `${id}-note` }, hint),
    );
  }
}

/** @param {string} id @param {string[]} values */
export const datalist = (id, values) =>
  h(
    'datalist',
    { id },
    values.map((value) => h('option', { value })),
  );

/** Controls side by side. @param {Child[]} controls */
export const fields = (...controls) => h('div.fields', {}, controls);

/** A form that calls `submit` instead of navigating. @param {() => unknown} submit @param {Child[]} content */
export function formElement(submit, ...content) {
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    return submit();
  };
  return h('form.stack', { onsubmit }, content);
}
