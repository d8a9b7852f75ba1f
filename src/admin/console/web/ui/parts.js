// The small elements that pages are made of.

import { h } from '../lib/dom.js';
import { number } from '../lib/format.js';
import { href, param, route } from '../lib/router.js';
import { LOGIN_NEEDED, session } from '../lib/session.js';
import { labelOf, visibleName } from '../lib/text.js';
import { icon } from './icons.js';
import { announce } from './notices.js';

/** @import {Child, Children} from '../lib/dom.js' */
/** @import {Poll} from '../lib/poll.js' */
/** @import {Icon} from './icons.js' */
/** @typedef {'ok' | 'idle' | 'warning' | 'critical'} Tone */

/** A name that a user has chosen. It cannot change the direction of the text around it. @param {string} name */
export const named = (name) => h('bdi', {}, visibleName(name));
/** @param {string} text */
export const code = (text) => (text ? h('code', {}, named(text)) : muted('–'));
/** @param {Children} children */
export const muted = (...children) => h('span.muted', {}, children);
/** @param {Children} children */
export const row = (...children) => h('div.row', {}, children);
/** @param {Children} children */
export const caption = (...children) => h('div.caption', {}, children);
/** @param {Children} items */
export const commaList = (items) => items.map((item, index) => [index > 0 && ', ', item]);
/** The first three items, and the number of the others. @param {Children} items */
export const shortList = (items) => [
  commaList(items.slice(0, 3)),
  items.length > 3 && ` and ${number(items.length - 3)} more`,
];
/** @param {Tone} tone @param {Children} text */
export const status = (tone, ...text) => h('span.status', { class: tone }, icon(tone), h('span', {}, text));
/** @param {Tone} tone @param {Children} text */
export const callout = (tone, ...text) => h('div.callout', { class: tone }, icon(tone), h('div', {}, text));

/** A number. Zeros and unknown values are muted. @param {number | null | undefined} value @param {(value: number) => string} format */
export const amount = (value, format = number) => (value ? format(value) : muted(value === 0 ? format(0) : '–'));

/**
 * A button. If `denied` gives a reason, it stays focusable and explains itself, or asks for the missing login.
 * @param {Child} text @param {() => unknown} action
 * @param {{kind?: string, denied?: string, label?: string, pressed?: boolean, expanded?: boolean}} options
 */
export function button(text, action, { kind, denied, label, pressed, expanded } = {}) {
  const onclick = () => {
    if (!denied) return action();
    if (denied === LOGIN_NEEDED) session.wantsLogin = true;
    else announce(denied);
  };
  return h(
    'button',
    {
      type: 'button',
      class: kind,
      onclick,
      title: denied || null,
      'aria-disabled': !!denied && denied !== LOGIN_NEEDED,
      'aria-label': label,
      'aria-pressed': pressed?.toString(),
      'aria-expanded': expanded?.toString(),
    },
    text,
  );
}

/** The top of a page. @param {Child} title @param {Child} description @param {Children} actions */
export const heading = (title, description, ...actions) =>
  h('div.heading', {}, h('div', {}, h('h1', {}, title), h('p.muted', {}, description)), row(actions));

/** @param {Child} title @param {Child} content @param {Children} actions */
export const card = (title, content, ...actions) =>
  h('section.card', {}, title && h('div.card-title', {}, h('h2', {}, title), row(actions)), content);

/** Labelled values. Those without a value are left out. @param {[Child, Child][]} entries */
export const facts = (entries) =>
  h(
    'dl.facts',
    {},
    entries.map(([label, value]) => (value || value === 0) && [h('dt', {}, label), h('dd', {}, value)]),
  );

/** A row of large numbers. @param {[string, Child][]} entries */
export const totals = (entries) =>
  h(
    'dl.totals',
    {},
    entries.map(([label, value]) => h('div', {}, h('dt', {}, label), h('dd', {}, value))),
  );

/** A bar that accompanies a number. @param {number} share From 0 to 1. @param {Tone} tone */
export const meter = (share, tone) =>
  h(
    'svg.meter',
    { class: tone, 'aria-hidden': 'true' },
    h('rect', { width: `${100 * Math.min(share || 0, 1)}%`, height: '100%' }),
  );

/** Stands in for content that is absent. @param {Icon} symbol @param {string} title @param {Child} [text] @param {Children} actions */
export const placeholder = (symbol, title, text, ...actions) =>
  h('div.placeholder', {}, icon(symbol), h('strong', {}, title), text && h('p.muted', {}, text), actions);

export const loading = () => h('div.placeholder.loading', { 'aria-busy': 'true' }, muted('Loading…'));

/** @param {string} reason */
export function noPermission(reason) {
  if (reason !== LOGIN_NEEDED) return placeholder('lock', 'No permission', reason);
  return placeholder(
    'lock',
    'Login required',
    'Without a login, the console shows only the state of the broker.',
    button('Log in to continue', () => {}, { denied: reason, kind: 'primary' }),
  );
}

/** Shows a response, or why there is none. @template T @param {Poll<T>} poll @param {(data: T) => Child} view @returns {Child} */
export function loaded(poll, view) {
  const { data, error, missingNodes } = poll;
  if (data !== undefined)
    return [
      missingNodes && callout('warning', `This list is incomplete. No response from: ${missingNodes}`),
      view(data),
    ];
  if (!error) return loading();
  if (error.status === 401 || error.status === 403) return noPermission(error.message);
  if (error.status === 404) return placeholder('search', 'Not found', error.message);
  return placeholder(
    'warning',
    'Could not load this',
    error.message,
    button('Try again', () => poll.refresh()),
  );
}

/** Links to the sections of a page, followed by the selected section. The first is the default. @param {Record<string, () => Child>} sections */
export function tabs(sections) {
  const names = Object.keys(sections);
  const selected = names.find((name) => name === param('tab')) ?? names[0];
  const link = (/** @type {string} */ name) =>
    h(
      'a',
      { href: href(route().path, { tab: name !== names[0] && name }), 'aria-current': name === selected && 'page' },
      labelOf(name),
    );
  return [
    h('nav.tabs', { 'aria-label': 'Sections' }, names.map(link)),
    h('div.stack', { key: selected }, sections[selected]()),
  ];
}

/** Text that scrolls, and can therefore take the focus. @param {string} label @param {Child} content */
export const preformatted = (label, content) => h('pre', { tabindex: 0, role: 'group', 'aria-label': label }, content);

/** A panel beside the page. Closing it returns the focus. @param {string} title @param {string} key @param {() => void} close @param {Children} content */
export function panel(title, key, close, ...content) {
  const leave = () => {
    /** @type {HTMLElement | null} */ (document.querySelector('tr.selected :is(a, button)'))?.focus();
    close();
  };
  return h(
    'section.panel',
    {
      key,
      'aria-label': title,
      tabindex: -1,
      mounted: (element) => element.focus(),
      onkeydown: (event) => event.key === 'Escape' && leave(),
    },
    h('div.card-title', {}, h('h2', {}, title), button(icon('close'), leave, { kind: 'quiet', label: 'Close panel' })),
    content,
  );
}

/** Offers data as a file. @param {string} name @param {Blob[]} parts */
export function download(name, parts) {
  // The type keeps a browser from rendering a message as a page of this origin.
  const url = URL.createObjectURL(new Blob(parts, { type: 'application/octet-stream' }));
  Object.assign(document.createElement('a'), { href: url, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(url), 60_000);
}

/** Why an object cannot be changed here, or an empty string. @param {{source?: string}} object */
export const fromFile = ({ source }) =>
  source === 'file' ? 'This is defined in a configuration file. Change it there.' : '';

/** @param {{source?: string}} object */
export const fileTag = (object) => fromFile(object) && h('span.tag', { title: fromFile(object) }, 'file');

/** The buttons at the end of a row. @param {{name: string, source?: string}} object @param {() => unknown} edit @param {() => unknown} remove @param {string} [reason] Why they are denied. */
export function editButtons(object, edit, remove, reason) {
  const denied = fromFile(object) || reason;
  return [
    button('Edit', edit, { denied, label: `Edit ${object.name}` }),
    button('Delete', remove, { denied, kind: 'danger', label: `Delete ${object.name}` }),
  ];
}
