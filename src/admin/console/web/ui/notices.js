// The result of the last action and the last critical finding, shown for a while and announced to screen readers.

import { messageOf } from '../lib/api.js';
import { h, redraw } from '../lib/dom.js';
import { refreshAll } from '../lib/poll.js';

const SHOWN_FOR = 8000;

/** One text at a time. */
class Notice {
  text = '';
  #timer = 0;

  /** @param {string} text */
  show(text) {
    this.text = text;
    clearTimeout(this.#timer);
    if (text) this.#timer = setTimeout(() => this.show(''), SHOWN_FOR);
    redraw();
  }
}

// A finding can appear at any moment, and must not hide whether an action has succeeded.
const result = new Notice();
const finding = new Notice();

/** @param {string} text */
export const announce = (text) => result.show(text);

/** @param {string} text */
export const announceFinding = (text) => finding.show(text);

/** Announces the outcome of an action that has no dialog. @param {Promise<unknown>} action @param {string} success */
export async function report(action, success) {
  announce(await action.then(() => success, messageOf));
  refreshAll();
}

export const notices = () =>
  h(
    'div.notices',
    { role: 'status' },
    [finding, result].map(({ text }) => text && h('p', {}, text)),
  );
