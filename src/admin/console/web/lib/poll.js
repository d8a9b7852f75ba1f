// Keeps responses up to date. The requests of one poll never overlap, and stop while the tab is hidden or paused.

import { ApiError, get, messageOf, readJson, respond } from './api.js';
import { redraw } from './dom.js';

/** @import {Request} from './api.js' */

/** The intervals in milliseconds. Lists follow the broker's sampling interval. */
export const EVERY = { object: 2000, list: 5000, rarely: 30_000, once: Number.POSITIVE_INFINITY };
const LONGEST_BACKOFF = 30_000;
const TIMEOUT = 15_000;

/** @type {Set<Poll<unknown>>} */
const polls = new Set();
/** `paused` is the user's choice, and `suspended` means that a login is needed. */
export const polling = { paused: false, suspended: false };

/** @param {number} interval @param {number} failures */
export const delayAfter = (interval, failures) =>
  failures ? Math.min(1000 * 2 ** failures, LONGEST_BACKOFF) : interval;

/** @template T */
export class Poll {
  /** The last successful response. It stays during an outage. @type {T | undefined} */
  data;
  /** @type {ApiError | undefined} */
  error;
  updatedAt = 0;
  /** The nodes whose part of a list is missing, separated by commas. */
  missingNodes = '';
  /** @type {Request | null} */
  #request = null;
  #running = new AbortController();
  #timer = 0;
  #failures = 0;
  #describe;
  #interval;

  /**
   * @param {AbortSignal} lifetime
   * @param {() => string | Request | false} describe The URL or request that is wanted now, or false for none.
   * @param {number} interval
   */
  constructor(lifetime, describe, interval = EVERY.list) {
    this.#describe = describe;
    this.#interval = interval;
    polls.add(this);
    lifetime.addEventListener('abort', () => {
      polls.delete(this);
      this.#stop();
    });
  }

  /** Whether the broker has failed to answer, as opposed to having refused the request. */
  get isOffline() {
    return this.#failures > 0;
  }

  /** Starts again if a different request is wanted. A change of filters keeps the old data until the response. */
  follow() {
    const wanted = this.#describe() || null;
    const request = typeof wanted === 'string' ? get(wanted) : wanted;
    if (JSON.stringify(request) === JSON.stringify(this.#request)) return;
    if (request?.url.split('?')[0] !== this.#request?.url.split('?')[0]) {
      this.data = this.error = undefined;
      this.#failures = 0;
    }
    this.#request = request;
    void this.refresh();
  }

  async refresh() {
    this.#stop();
    if (!this.#request || polling.suspended) return;
    const { signal } = this.#running;
    try {
      const response = await respond(this.#request, AbortSignal.any([signal, AbortSignal.timeout(TIMEOUT)]));
      const data = await readJson(response);
      if (signal.aborted) return;
      const wasOffline = this.isOffline;
      this.data = data;
      this.error = undefined;
      this.missingNodes = response.headers.get('X-Fairlead-Missing-Nodes') ?? '';
      this.updatedAt = Date.now();
      this.#failures = 0;
      if (wasOffline) for (const poll of polls) if (poll.isOffline) void poll.refresh();
    } catch (error) {
      if (signal.aborted) return;
      this.#fail(error instanceof ApiError ? error : new ApiError(0, messageOf(error)));
    }
    const delay = delayAfter(this.#interval, this.#failures);
    if (Number.isFinite(delay)) this.#timer = setTimeout(() => void (isLive() && this.refresh()), delay);
    redraw();
  }

  /** @param {ApiError} error */
  #fail(error) {
    this.error = error;
    this.#failures = error.status === 0 || error.status >= 500 ? this.#failures + 1 : 0;
    if (!this.isOffline && error.status !== 401) this.data = undefined;
  }

  #stop() {
    clearTimeout(this.#timer);
    this.#running.abort();
    this.#running = new AbortController();
  }
}

const isLive = () => !polling.paused && !document.hidden;

/** Lets every poll follow the current state. It runs with each redraw. */
export function followAll() {
  for (const poll of polls) poll.follow();
}

export function refreshAll() {
  for (const poll of polls) void poll.refresh();
}

/** A poll that shows old data because the broker does not answer. */
export const stalePoll = () => [...polls].find((poll) => poll.isOffline && poll.data !== undefined);

document.addEventListener('visibilitychange', () => isLive() && refreshAll());
