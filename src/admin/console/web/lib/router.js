// The URL's fragment holds the view, so that links can be shared and any path prefix of a proxy works.

import { redraw } from './dom.js';

/** @typedef {Record<string, string | number | boolean | null | undefined>} Query */

/** A query string with its `?`, without the empty parameters. @param {Query} query */
export function queryString(query) {
  const entries = Object.entries(query).filter(([, value]) => value || value === 0);
  return entries.length ? `?${new URLSearchParams(entries.map(([name, value]) => [name, String(value)]))}` : '';
}

/** @param {string} segment */
function decode(segment) {
  try {
    return decodeURIComponent(segment);
  } catch {
    // A typed link may have a percent sign that is not an escape.
    return segment;
  }
}

/** @param {string} fragment */
export function parse(fragment) {
  const [path, ...query] = fragment.replace(/^#\/?/, '').split('?');
  return {
    path: path.split('/').filter(Boolean).map(decode),
    query: Object.fromEntries(new URLSearchParams(query.join('?'))),
  };
}

let parsed = { fragment: '', route: parse('') };

/** The current view. Every link of a table asks for it, so it is parsed only when it changes. */
export function route() {
  const fragment = location.hash;
  if (fragment !== parsed.fragment) parsed = { fragment, route: parse(fragment) };
  return parsed.route;
}

/** @param {string} name */
export const param = (name) => route().query[name] ?? '';

/** A link to a page. It keeps the selected virtual host and time range. @param {string[]} path @param {Query} [query] */
export function href(path, query) {
  const { vhost, range } = route().query;
  return `#/${path.map(encodeURIComponent).join('/')}${queryString({ vhost, range, ...query })}`;
}

/** Changes parameters of this page without adding an entry to the history. @param {Query} changes */
export function setParams(changes) {
  const { path, query } = route();
  history.replaceState(null, '', href(path, { ...query, ...changes }));
  redraw();
}

/** @param {string} link */
export function go(link) {
  location.hash = link;
}
