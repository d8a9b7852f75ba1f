// Tables, and lists that the broker filters, sorts and pages.

import { h } from '../lib/dom.js';
import { number } from '../lib/format.js';
import { param, queryString, setParams } from '../lib/router.js';
import { nameQuery } from '../lib/text.js';
import { icon } from './icons.js';
import { button, loaded, muted, placeholder } from './parts.js';

/** @import {Child} from '../lib/dom.js' */

/**
 * @template T
 * @typedef {object} Column
 * @property {string} title
 * @property {(item: T) => Child} cell
 * @property {'main' | 'number' | 'actions' | 'check'} [kind] The main column heads a row's card on a narrow screen.
 * @property {string} [sort] The field by which the broker sorts.
 * @property {Child} [header] Replaces the title in the header.
 */

/**
 * @template T
 * @typedef {object} Layout
 * @property {string} label Unique on its page.
 * @property {(Column<T> | false)[]} columns
 * @property {(item: T) => string} [key]
 * @property {(item: T) => boolean} [isSelected]
 * @property {(item: T) => boolean} [isNested]
 * @property {(item: T) => boolean} [isMinor] Such rows go to the end of their page unless the user sorts.
 * @property {Child} [empty] Shown instead of a table without rows.
 */

export const PAGE_SIZE = 100;
/** @type {WeakMap<Element, {view: string, positions: Map<string, number>}>} */
const shownOrders = new WeakMap();

/**
 * Keeps the rows in their shown order under the pointer or the focus, so that a click cannot hit another row.
 * @template T @param {T[]} items @param {Layout<T>} layout
 */
function steadyOrder(items, { label, key, isNested }) {
  if (!key) return items;
  const findBody = () => document.querySelector(`table[aria-label="${CSS.escape(label)}"] tbody`);
  const body = findBody();
  const shown = body?.matches(':hover, :focus-within') && shownOrders.get(body);
  const positions = shown && shown.view === location.hash ? shown.positions : new Map();
  // A new row goes to the end, unless it belongs below the row before it.
  let previous = 0;
  const placed = items.map((item) => {
    previous = positions.get(key(item)) ?? (isNested?.(item) ? previous : positions.size);
    return { item, position: previous };
  });
  const ordered = placed.sort((left, right) => left.position - right.position).map(({ item }) => item);
  // A new table has no element until this redraw ends. After a change of the view, the old order no longer applies.
  const view = shown ? shown.view : location.hash;
  queueMicrotask(() => {
    const drawn = findBody();
    if (drawn) shownOrders.set(drawn, { view, positions: new Map(ordered.map((item, index) => [key(item), index])) });
  });
  return ordered;
}

/** @template T @param {Column<T>} column */
function headerCell({ title, kind, sort, header }) {
  if (!sort)
    return h(
      'th',
      { scope: 'col', class: kind },
      header ?? h('span', { class: kind === 'actions' && 'hidden' }, title),
    );
  const [isSorted, isReversed] = [param('sort') === sort, !!param('reverse')];
  // Numbers start with the largest, and a time that is shown as an age starts with the oldest.
  const reverse = isSorted ? !isReversed : kind === 'number' && !sort.endsWith('_since');
  return h(
    'th',
    { scope: 'col', class: kind, 'aria-sort': isSorted && (isReversed ? 'descending' : 'ascending') },
    button([title, isSorted && icon(isReversed ? 'down' : 'up')], () => setParams({ sort, reverse, page: null }), {
      kind: 'plain',
    }),
  );
}

/** @template T @param {T[]} items @param {Layout<T>} layout @returns {Child} */
export function table(items, layout) {
  if (!items.length) return typeof layout.empty === 'string' ? h('p.muted', {}, layout.empty) : layout.empty;
  const rank = (/** @type {T} */ item) => Number(!!layout.isMinor?.(item) && !param('sort'));
  const rows = steadyOrder(
    items.toSorted((left, right) => rank(left) - rank(right)),
    layout,
  );
  const columns = layout.columns.filter((column) => column !== false);
  const line = (/** @type {T} */ item) =>
    h(
      'tr',
      { key: layout.key?.(item), class: layout.isSelected?.(item) && 'selected' },
      columns.map(({ title, kind, cell }) => h('td', { class: kind, 'data-title': title }, cell(item))),
    );
  return h(
    'div.table',
    { tabindex: 0, role: 'group', 'aria-label': `${layout.label} table` },
    h(
      'table',
      { 'aria-label': layout.label },
      h('thead', {}, h('tr', {}, columns.map(headerCell))),
      h('tbody', {}, rows.map(line)),
    ),
  );
}

/** The query string for the page that the URL selects. @param {import('../lib/router.js').Query} [more] Its `sort` is the default order. */
export const pageQuery = (more) =>
  queryString({
    page: param('page') || 1,
    page_size: PAGE_SIZE,
    ...nameQuery(param('name')),
    ...more,
    sort: param('sort') || more?.sort,
    sort_reverse: param('sort') ? !!param('reverse') : more?.sort_reverse,
  });

/** @param {number} page @param {number} total */
function pager(page, total) {
  const last = Math.min(page * PAGE_SIZE, total);
  return (
    total > PAGE_SIZE &&
    h(
      'div.pager',
      {},
      muted(`${number((page - 1) * PAGE_SIZE + 1)}–${number(last)} of ${number(total)}`),
      button('Previous', () => setParams({ page: page - 1 }), { denied: page > 1 ? '' : 'This is the first page.' }),
      button('Next', () => setParams({ page: page + 1 }), { denied: last < total ? '' : 'This is the last page.' }),
    )
  );
}

export const noMatches = () => placeholder('search', 'Nothing matches the filter');

/** @template T @param {import('../lib/poll.js').Poll<import('../lib/api.js').Paged<T>>} poll @param {Layout<T>} layout */
export function pagedTable(poll, layout) {
  // The list has shrunk, and the page no longer exists.
  if (poll.error?.status === 400 && param('page')) setParams({ page: null });
  return loaded(poll, (list) => [
    table(list.items, param('name') ? { ...layout, empty: noMatches() } : layout),
    pager(list.page, list.filtered_count),
  ]);
}

/** Pages a list that has been loaded as a whole. @template T @param {T[]} items @param {Layout<T>} layout */
export function slicedTable(items, layout) {
  const page = Math.max(Math.min(Number.parseInt(param('page'), 10) || 1, Math.ceil(items.length / PAGE_SIZE)), 1);
  return [table(items.slice((page - 1) * PAGE_SIZE, page * PAGE_SIZE), layout), pager(page, items.length)];
}

/** @template T @param {string} title @param {(item: T) => Child} cell @param {string} [sort] @returns {Column<T>} */
export const numeric = (title, cell, sort) => ({ title, cell, sort, kind: 'number' });

/**
 * A column of checkboxes, which add to and remove from `selection`.
 * @template T @param {T[]} items @param {Set<string>} selection @param {(item: T) => string} key @param {(item: T) => string} name
 * @returns {Column<T>}
 */
export function selectionColumn(items, selection, key, name) {
  /** @param {string} label @param {string[]} keys */
  const box = (label, keys) =>
    h('input', {
      type: 'checkbox',
      'aria-label': label,
      checked: keys.every((it) => selection.has(it)),
      onchange: ({ target }) => {
        for (const it of keys) selection[target.checked ? 'add' : 'delete'](it);
      },
    });
  return {
    title: 'Select',
    kind: 'check',
    header: [h('span.hidden', {}, 'Select'), box('Select all', items.map(key))],
    cell: (item) => box(`Select ${name(item)}`, [key(item)]),
  };
}

/** An input for the URL's parameter `name`. @param {string} label */
export const nameFilter = (label) =>
  h('input.filter', {
    type: 'search',
    'aria-label': label,
    placeholder: label,
    value: param('name'),
    oninput: ({ target }) => setParams({ name: target.value, page: null }),
  });

/** A list of choices for a parameter of the URL. @param {string} label @param {string} name @param {[string, string][]} choices */
export const choiceFilter = (label, name, choices) =>
  h(
    'select',
    {
      'aria-label': label,
      value: param(name),
      onchange: ({ target }) => setParams({ [name]: target.value, page: null }),
    },
    choices.map(([value, text]) => h('option', { value }, text)),
  );
