// The result of the last action, shown for a while and announced to screen readers.

import { messageOf } from '../lib/api.js';
import { h, redraw } from '../lib/dom.js';
import { refreshAll } from '../lib/poll.js';

const SHOWN_FOR = 8000;
let notice = '';
let timer = 0;

/** @param {string} text */
export function announce(text) {
  notice = text;
  clearTimeout(timer);
  if (text) timer = setTimeout(() => announce(''), SHOWN_FOR);
  redraw();
}

/** Announces the outcome of an action that has no dialog. @param {Promise<unknown>} action @param {string} success */
export async function report(action, success) {
  announce(await action.then(() => success, messageOf));
  refreshAll();
}

export const notices = () => h('div.notices', { role: 'status' }, notice && h('p', {}, notice));
