// Modal dialogs. An action dialog sends requests, and keeps its input if they fail.

import { ApiError, asCurl, get, send } from '../lib/api.js';
import { h, redraw } from '../lib/dom.js';
import { refreshAll } from '../lib/poll.js';
import { session } from '../lib/session.js';
import { visibleName } from '../lib/text.js';
import { Form, formElement } from './form.js';
import { announce } from './notices.js';
import { button, preformatted } from './parts.js';

/** @import {Request} from '../lib/api.js' */
/** @import {Child, Props} from '../lib/dom.js' */

/** @type {Set<() => Child>} */
const open = new Set();
let opened = 0;

export const dialogs = () => [...open].map((view) => view());

/** @param {string} label @param {Props} props @param {Child[]} content */
export const modal = (label, props, ...content) =>
  h(
    'dialog',
    { 'aria-label': label, mounted: (element) => /** @type {HTMLDialogElement} */ (element).showModal(), ...props },
    content,
  );

/**
 * Opens a dialog, which closes when `lifetime` is aborted, and aborts it when the user closes it.
 * @param {string} label @param {AbortController} lifetime @param {Props} props @param {() => Child} content
 */
export function openDialog(label, lifetime, props, content) {
  const id = `dialog-${opened++}`;
  const view = () => modal(label, { ...props, id, key: id, onclose: () => lifetime.abort() }, content());
  open.add(view);
  lifetime.signal.addEventListener('abort', () => {
    // Closing returns the focus, which removing the element would not.
    /** @type {HTMLDialogElement | null} */ (document.getElementById(id))?.close();
    open.delete(view);
    redraw();
  });
  redraw();
}

/**
 * @typedef {object} Action
 * @property {string} title
 * @property {() => Child} content
 * @property {() => Child} [footer] It stays in view above the buttons.
 * @property {string | (() => string)} submit The label of the button.
 * @property {() => Request[]} requests It may throw an error about the input.
 * @property {string} [success] The notice after all requests have succeeded.
 * @property {(stop: AbortSignal) => Promise<string | undefined>} [run] Replaces sending the requests. It returns the
 *   notice, or nothing to keep the dialog open.
 * @property {() => unknown} [done]
 * @property {Form<any>} [form]
 * @property {() => boolean} [isReady]
 * @property {string | (() => string)} [confirmation] A text that the user must type.
 * @property {boolean} [createsOnly] Refuses to send if the first request would replace an object.
 * @property {boolean | (() => boolean)} [isDestructive]
 * @property {boolean} [canStop]
 * @property {boolean} [isWide]
 * @property {AbortController} [lifetime]
 */

/** The second half of a double click must not confirm what the first half has brought up. @param {MouseEvent} event */
const ignoreRepeat = (event) => event.detail > 1 && event.preventDefault();

/** @param {string | boolean | undefined | (() => string | boolean)} option */
const current = (option) => (typeof option === 'function' ? option() : option);

/** @param {string} url */
async function checkAbsent(url) {
  try {
    await send(get(url));
  } catch (error) {
    if (error instanceof ApiError && error.status === 404) return;
    throw error;
  }
  throw new Error('This name is already in use.');
}

/** @param {Action} action */
export function openAction(action) {
  const { title, form = new Form({}), lifetime = new AbortController() } = action;
  const typed = new Form({ text: '' });
  /** @type {AbortController | undefined} */
  let running;
  let command = '';
  const confirmation = () => String(current(action.confirmation) ?? '');
  const isConfirmed = () =>
    !confirmation() || [confirmation(), visibleName(confirmation())].includes(typed.values.text);
  const isReady = () => !running && isConfirmed() && (action.isReady?.() ?? true);

  async function sendAll() {
    for (const request of action.requests()) await send(request);
    return action.success;
  }

  async function submit() {
    if (!isReady()) return;
    running = new AbortController();
    form.error = '';
    try {
      if (action.createsOnly) await checkAbsent(action.requests()[0].url);
      const notice = await (action.run ?? sendAll)(AbortSignal.any([running.signal, lifetime.signal]));
      if (notice) {
        lifetime.abort();
        announce(notice);
        action.done?.();
      }
    } catch (error) {
      form.fail(error);
      if (lifetime.signal.aborted) announce(form.error);
    }
    running = undefined;
    refreshAll();
  }

  function copyCommand() {
    try {
      command = action
        .requests()
        .map((request) => asCurl(request, session.current?.user ?? 'USER'))
        .join('\n');
      // Without HTTPS there is no clipboard API, so the command is also shown.
      navigator.clipboard?.writeText(command).catch(() => {});
    } catch (error) {
      form.fail(error);
    }
  }

  /** A stray Escape must not discard input. @param {Event} event */
  function oncancel(event) {
    if (!form.isEdited) return;
    event.preventDefault();
    form.fail('Press Cancel to discard your changes.');
  }

  addEventListener('hashchange', () => !form.isEdited && !running && lifetime.abort(), { signal: lifetime.signal });
  openDialog(title, lifetime, { class: action.isWide && 'wide', oncancel }, () =>
    formElement(
      submit,
      h('h2', {}, title),
      action.content(),
      confirmation() && typed.input('text', `Type ${visibleName(confirmation())} to confirm`),
      form.generalError(),
      command && preformatted('curl command', command),
      h(
        'div.dialog-actions',
        {},
        action.footer && h('div.field', {}, action.footer()),
        button('Copy as curl', copyCommand, { kind: 'link' }),
        running && action.canStop ? button('Stop', () => running?.abort()) : button('Cancel', () => lifetime.abort()),
        h(
          'button',
          {
            class: current(action.isDestructive) ? 'destructive' : 'primary',
            'aria-disabled': !isReady(),
            onclick: ignoreRepeat,
          },
          String(current(action.submit)),
        ),
      ),
    ),
  );
}

/** Asks before deleting one object. @param {string} noun @param {string} name @param {string} url @param {Child} consequence @param {Partial<Action>} [more] */
export function confirmDeletion(noun, name, url, consequence, more) {
  const object = `${noun} ${visibleName(name)}`;
  openAction({
    title: `Delete ${noun}`,
    content: () => h('p', {}, consequence),
    submit: `Delete ${object}`,
    isDestructive: true,
    requests: () => [{ method: 'DELETE', url }],
    success: `Deleted ${object}.`,
    ...more,
  });
}
