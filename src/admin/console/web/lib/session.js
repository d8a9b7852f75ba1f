// The login, and what it allows. The broker enforces all rules; these checks only explain them in advance.

import {
  apiEvents,
  get,
  post,
  readJson,
  remove,
  respondAtOnce,
  SECRET_KEY,
  send,
  TOKEN_KEY,
  tokenRenewal,
} from './api.js';
import { redraw } from './dom.js';
import { polling, refreshAll } from './poll.js';

/** @typedef {keyof Api.Session['rights']} Right */

export const session = {
  /** @type {Api.Session | undefined} */
  current: undefined,
  /** Whether the user has asked for the login form. */
  wantsLogin: false,
  /** The virtual hosts that the user can see. @type {string[]} */
  vhosts: [],
};

/** The cluster's name, or an empty string while the broker reports the cluster's id in its place. */
export function clusterName() {
  const name = session.current?.cluster_name ?? '';
  return session.current?.clustered && /^[0-9a-f]{16}$/.test(name) ? '' : name;
}

export const LOGIN_NEEDED = 'Log in to do this.';

/** @type {Partial<Record<Right, string>>} */
const TAGS = {
  monitor: 'monitoring or administrator',
  policies: 'policymaker or administrator',
  maintain: 'administrator',
  administer: 'administrator',
};

/** @param {Right} right */
export const can = (right) => session.current?.rights[right] ?? false;

/** Why the user may not perform an action that needs `right`, or an empty string. @param {Right} right */
export function lacks(right) {
  if (!session.current?.user) return LOGIN_NEEDED;
  return can(right) ? '' : `This needs the tag ${TAGS[right] ?? 'management'}.`;
}

/**
 * Why the user's permissions do not cover an object, or an empty string.
 * @param {'configure' | 'write' | 'read'} action @param {{vhost: string, name: string}} object
 */
export function forbids(action, { vhost, name }) {
  const permissions = session.current?.permissions;
  if (lacks('manage') || !permissions) return lacks('manage');
  const pattern = permissions.find((permission) => permission.vhost === vhost)?.[action];
  return pattern && mayMatch(pattern, name || 'amq.default')
    ? ''
    : `You do not have the ${action} permission for this name.`;
}

/** Patterns with variables or with syntax that browsers lack are left to the broker. @param {string} pattern @param {string} name */
function mayMatch(pattern, name) {
  try {
    return new RegExp(pattern, 'u').test(name);
  } catch {
    return true;
  }
}

const RENEWAL_KEY = `fairlead.renewal:${location.pathname}`;

function forgetCredentials() {
  sessionStorage.removeItem(RENEWAL_KEY);
  localStorage.removeItem(SECRET_KEY);
  sessionStorage.removeItem(TOKEN_KEY);
}

/** Continues with new credentials. The page keeps its state unless another user was logged in. */
async function resume() {
  /** @type {Api.Session} */
  const current = await send(get('session'));
  if (session.current?.user && session.current.user !== current.user) return location.reload();
  session.current = current;
  session.wantsLogin = polling.suspended = false;
  refreshAll();
  redraw();
}

/** @param {string} username @param {string} password */
export async function logIn(username, password) {
  forgetCredentials();
  /** @type {Api.NewSession} */
  const created = await send(post('session', { username, password }));
  localStorage.setItem(SECRET_KEY, created.secret);
  await resume();
}

/** @param {string} token */
export async function logInWithToken(token) {
  if (!/^[!-~]+$/.test(token)) throw new Error('A token has only printable ASCII characters and no spaces.');
  sessionStorage.removeItem(RENEWAL_KEY);
  sessionStorage.setItem(TOKEN_KEY, token);
  await resume();
}

const SIGN_ON_KEY = `fairlead.sign-on:${location.pathname}`;
const redirectUri = () => location.origin + location.pathname;

/** Leaves for the OpenID provider, which sends the browser back to this page. */
export async function beginSignOn() {
  /** @type {Api.SignOnStart} */
  const { url, state, verifier } = await send(post('session/sign-on', { redirect_uri: redirectUri() }));
  sessionStorage.setItem(SIGN_ON_KEY, JSON.stringify({ state, verifier, hash: location.hash }));
  location.assign(url);
}

/** Logs in if the provider has just sent the browser back. */
export async function finishSignOn() {
  const response = new URLSearchParams(location.search);
  if (!response.has('state')) return;
  const begun = JSON.parse(sessionStorage.getItem(SIGN_ON_KEY) ?? '{}');
  sessionStorage.removeItem(SIGN_ON_KEY);
  history.replaceState(null, '', redirectUri() + (begun.hash ?? ''));
  // Another site could otherwise log the user in to an account of its choice, or show a text of its own.
  if (response.get('state') !== begun.state) throw new Error('This sign-on was not started here. Try again.');
  const code = response.get('code');
  if (!code)
    throw new Error(`The provider refused the sign-on: ${response.get('error_description') ?? response.get('error')}`);
  /** @type {Api.SignOnToken} */
  const signedOn = await send(
    post('session/sign-on/token', { redirect_uri: redirectUri(), code, verifier: begun.verifier }),
  );
  keep(signedOn);
  await resume();
}

/** Stores a token, and plans its renewal for the middle of its life. @param {Api.SignOnToken} signedOn */
function keep({ token, expires_in, refresh_token }) {
  sessionStorage.setItem(TOKEN_KEY, token);
  const due = Date.now() + expires_in * 500;
  sessionStorage.setItem(RENEWAL_KEY, JSON.stringify(refresh_token ? { refresh_token, due } : {}));
}

/** The milliseconds between attempts while the provider issues no token. The old one serves until it expires. */
const RETRY_AFTER = 10_000;
let retryAt = 0;
/** @type {Promise<void> | undefined} */
let renewing;

async function renewIfDue() {
  const stored = sessionStorage.getItem(RENEWAL_KEY);
  const { refresh_token, due } = JSON.parse(stored ?? '{}');
  if (!refresh_token || Date.now() < Math.max(due, retryAt)) return;
  const request = post('session/sign-on/token', { redirect_uri: redirectUri(), refresh_token });
  const renewed = await respondAtOnce(request).then(readJson, () => undefined);
  retryAt = renewed ? 0 : Date.now() + RETRY_AFTER;
  // The user may have logged out meanwhile. A provider may let the same refresh token serve again.
  if (renewed && sessionStorage.getItem(RENEWAL_KEY) === stored)
    keep({ ...renewed, refresh_token: renewed.refresh_token ?? refresh_token });
}

// A refresh token may be valid only once, so all requests wait for the same renewal.
tokenRenewal.renew = () => {
  renewing ??= renewIfDue().finally(() => {
    renewing = undefined;
  });
  return renewing;
};

export async function logOut() {
  // Without its secret the session is unusable, even if the broker cannot be reached.
  await send(remove('session')).catch(() => {});
  forgetCredentials();
  location.reload();
}

apiEvents.addEventListener('unauthorised', () => {
  forgetCredentials();
  polling.suspended = true;
  redraw();
});

// Tabs share one session. One that has ended must not reload a tab, which may hold an unfinished edit.
addEventListener('storage', ({ key, newValue }) => {
  if (key !== SECRET_KEY || sessionStorage.getItem(TOKEN_KEY)) return;
  polling.suspended = true;
  redraw();
  if (newValue) resume().catch(redraw);
});
