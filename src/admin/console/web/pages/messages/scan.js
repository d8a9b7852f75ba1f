// Reads through a queue with bounded requests. The result changes only when the user asks for it.

import { ApiError, messageOf, post, send } from '../../lib/api.js';
import { h, redraw } from '../../lib/dom.js';
import { plural } from '../../lib/format.js';
import { button, callout, muted } from '../../ui/parts.js';

/** @typedef {{selector?: string, routing_key?: string, body_contains?: string, died_in?: string, reason?: string, state?: string, ids?: string[], until?: string, offset?: number, time?: number}} Filters */

/** @template {{next: string | null, scanned: number, until: string}} Page */
export class Scan {
  /** @type {Page[]} */
  pages = [];
  error = '';
  /** Whether the queue has restarted or moved, so that the scan cannot continue. */
  #isStale = false;
  /** @type {AbortController | undefined} */
  #running;
  #lifetime;
  #url;
  #body;
  #onPage;

  /**
   * @param {AbortSignal} lifetime @param {string} url
   * @param {(pages: Page[]) => object | false} body The next request, or false if these pages are enough.
   * @param {(pages: Page[]) => void} [onPage] Runs after each response, and may drop data that is no longer needed.
   */
  constructor(lifetime, url, body, onPage) {
    this.#lifetime = lifetime;
    this.#url = url;
    this.#body = body;
    this.#onPage = onPage;
  }

  get isComplete() {
    return this.pages.at(-1)?.next === null;
  }

  /** Whether it has reached the end, or has found enough. */
  get isDone() {
    return this.isComplete || !this.#body(this.pages);
  }

  /** Starts or continues. Messages that arrive after the first request are left out, so that it ends. */
  async run() {
    this.#running = new AbortController();
    const signal = AbortSignal.any([this.#running.signal, this.#lifetime]);
    this.error = '';
    try {
      while (!this.isDone) {
        const position = this.pages.length ? { after: this.pages.at(-1)?.next, until: this.pages[0].until } : {};
        this.pages.push(await send(post(this.#url, { ...this.#body(this.pages), ...position }), signal));
        this.#onPage?.(this.pages);
        redraw();
      }
    } catch (error) {
      if (!signal.aborted) this.error = messageOf(error);
      this.#isStale = error instanceof ApiError && error.status === 409;
    }
    this.#running = undefined;
    redraw();
  }

  stop() {
    this.#running?.abort();
  }

  /** The progress or the error, while the scan is not done. */
  view() {
    if (this.error)
      return callout(
        'critical',
        this.error,
        ' ',
        !this.#isStale && button('Try again', () => this.run(), { kind: 'link' }),
      );
    const scanned = plural(
      this.pages.reduce((sum, page) => sum + page.scanned, 0),
      'message',
    );
    if (this.#running)
      return h(
        'div.row',
        { 'aria-busy': 'true' },
        muted(`Searched ${scanned}…`),
        button('Stop', () => this.stop()),
      );
    return (
      !this.isDone &&
      h(
        'div.row',
        {},
        muted(`Stopped after ${scanned}.`),
        button('Continue', () => this.run()),
      )
    );
  }
}
