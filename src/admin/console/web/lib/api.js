// Requests to the broker's public HTTP API. No other module calls `fetch`.

import { shellQuote } from './text.js';

/**
 * @typedef {object} Request
 * @property {string} method
 * @property {string} url Relative to `api/`.
 * @property {unknown} [body] A file, or a value to send as JSON.
 */

/** @template T @typedef {{items: T[], page: number, page_count: number, filtered_count: number, total_count: number}} Paged */

/** A failed request. The status is 0 if there was no response. */
export class ApiError extends Error {
  /** @param {number} status @param {string} message */
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/** @param {unknown} error */
export const messageOf = (error) => (error instanceof Error ? error.message : String(error));

// One origin may serve several brokers under different prefixes.
export const SECRET_KEY = `fairlead.session:${location.pathname}`;
export const TOKEN_KEY = `fairlead.token:${location.pathname}`;

/** Dispatches `unauthorised` when the broker rejects the current credentials. */
export const apiEvents = new EventTarget();

/**
 * A template tag for paths. Each name gets the prefix `~`, because browsers would resolve a name such as `..`.
 * @param {TemplateStringsArray} parts @param {string[]} names
 */
export const path = (parts, ...names) => String.raw(parts, ...names.map((name) => `~${encodeURIComponent(name)}`));

/** @param {string} url @param {unknown} [body] @returns {Request} */
export const post = (url, body = {}) => ({ method: 'POST', url, body });
/** @param {string} url @param {unknown} body @returns {Request} */
export const put = (url, body) => ({ method: 'PUT', url, body });
/** @param {string} url @param {unknown} body @returns {Request} */
export const patch = (url, body) => ({ method: 'PATCH', url, body });
/** @param {string} url @returns {Request} */
export const get = (url) => ({ method: 'GET', url });
/** @param {string} url @returns {Request} */
export const remove = (url) => ({ method: 'DELETE', url });

const credentials = () => [sessionStorage.getItem(TOKEN_KEY), localStorage.getItem(SECRET_KEY)];

/** Requests wait for `renew`, which may replace the token before it expires. */
export const tokenRenewal = { renew: async () => {} };

/** Returns a successful response, or throws an `ApiError`. @param {Request} request @param {AbortSignal} [signal] */
export async function respond(request, signal) {
  await tokenRenewal.renew();
  return respondAtOnce(request, signal);
}

/** The same with the current credentials. @param {Request} request @param {AbortSignal} [signal] */
export async function respondAtOnce({ method, url, body }, signal) {
  const [token, secret] = credentials();
  const headers = new Headers({ 'X-Fairlead-Names': 'prefixed' });
  if (token) headers.set('Authorization', `Bearer ${token}`);
  else if (secret) headers.set('X-Fairlead-Session', secret);
  if (body !== undefined) headers.set('Content-Type', 'application/json');
  const response = await fetch(`api/${url}`, {
    method,
    headers,
    signal,
    // A deletion may clean up after a tab that is closing.
    keepalive: method === 'DELETE',
    body: body instanceof Blob ? body : JSON.stringify(body),
  }).catch(() => {
    throw new ApiError(0, 'The broker is not responding.');
  });
  if (response.ok) return response;
  // A user without a management tag is refused even the description of its own session.
  const isRejected = response.status === 401 || (response.status === 403 && url === 'session');
  // A late response to the previous credentials must not end a new login.
  if (isRejected && String(credentials()) === String([token, secret]))
    apiEvents.dispatchEvent(new Event('unauthorised'));
  const error = await response.json().catch(() => null);
  throw new ApiError(response.status, error?.reason ?? `The request failed with status ${response.status}.`);
}

/** Parses a response. Integers that a double would round become strings. @param {Response} response */
export async function readJson(response) {
  /** @type {(key: string, value: unknown, context?: {source?: string}) => unknown} */
  const exact = (_, value, context) =>
    Number.isInteger(value) && !Number.isSafeInteger(value) ? (context?.source ?? value) : value;
  const text = await response.text();
  return text ? JSON.parse(text, /[:,[]-?\d{16}/.test(text) ? exact : undefined) : null;
}

/** @template T @param {Request} request @param {AbortSignal} [signal] @returns {Promise<T>} */
export const send = async (request, signal) => readJson(await respond(request, signal));

/** A URL's password ends at the last `@`, because users may not have escaped it. @param {string} key @param {unknown} value */
function withoutPassword(key, value) {
  if (!value || typeof value !== 'string') return value;
  return key === 'password' ? 'PASSWORD' : value.replace(/^(amqps?:\/\/[^:/]*:).*@/is, '$1PASSWORD@');
}

/** The request as a shell command. Passwords are replaced by a placeholder. @param {Request} request @param {string} user */
export function asCurl({ method, url, body }, user) {
  const words = [
    'curl -u',
    shellQuote(user),
    '-X',
    method,
    "-H 'X-Fairlead-Names: prefixed'",
    shellQuote(new URL(`api/${url}`, location.href).href),
  ];
  const data = body instanceof File ? `@${body.name}` : JSON.stringify(body, withoutPassword);
  return [...words, ...(data ? ['--data-binary', shellQuote(data)] : [])].join(' ');
}
