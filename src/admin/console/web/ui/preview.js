// Dialogs that preview their requests with a dry run, and then confirm exactly what they have shown.

import { ApiError, remove, send } from '../lib/api.js';
import { h, redraw } from '../lib/dom.js';
import { number, plain, plural } from '../lib/format.js';
import { visibleName } from '../lib/text.js';
import { openAction } from './dialog.js';
import { Form } from './form.js';
import { vhostTag } from './objects.js';
import { amount, callout, caption, code, commaList, named } from './parts.js';
import { numeric, table } from './table.js';

/** @import {Request} from '../lib/api.js' */
/** @import {Child} from '../lib/dom.js' */
/** @import {Action} from './dialog.js' */
/** @typedef {{[Key in keyof Api.Preview]: Api.Preview[Key] extends number ? Key : never}[keyof Api.Preview]} Total */

/** @param {Api.Preview[]} previews @param {Total} total */
const sum = (previews, total) => previews.reduce((count, preview) => count + preview[total], 0);

/** @param {Api.SettingChange} change */
function describeChange({ name, before, after }) {
  const [old, next] = [before, after].map((value) => plain(value) || '""');
  if (after === null) return [h('strong', {}, 'Loses '), code(`${name}: ${old}`)];
  return before === null ? ['Gets ', code(`${name}: ${next}`)] : ['Changes ', code(`${name}: ${old} → ${next}`)];
}

/** @param {Api.PreviewedQueue} queue */
const describeQueue = ({ would_delete, consumers, policy_before, policy_after, changes, notes }) => [
  would_delete &&
    h('div', {}, h('strong', {}, 'Deleted'), consumers > 0 && `, which cancels ${plural(consumers, 'consumer')}`),
  policy_before &&
    policy_after &&
    policy_before !== policy_after &&
    h('div', {}, 'Policy ', code(policy_after), ' replaces ', code(policy_before)),
  changes.map((change) => h('div', {}, describeChange(change))),
  notes.map((note) => h('div.muted', {}, note)),
];

/** @param {Api.Preview[]} previews */
function effects(previews) {
  /** @param {Total} total @param {string} noun @param {(count: string) => Child} sentence */
  const say = (total, noun, sentence) =>
    sum(previews, total) > 0 && [sentence(plural(sum(previews, total), noun)), ' '];
  const queues = previews.flatMap((preview) => preview.queues);
  const exchanges = previews.flatMap((preview) => preview.lose_alternate);
  const bridges = previews.flatMap((preview) => preview.bridges.map((bridge) => bridge.name));
  const isDestructive = previews.some((preview) => preview.destructive);
  const warnings = previews.flatMap((preview) => preview.warnings);
  return [
    callout(
      sum(previews, 'would_lose') ? 'critical' : isDestructive ? 'warning' : 'ok',
      say('queue_count', 'queue', (count) => `This affects ${count}.`),
      say('would_lose', 'message', (count) => h('strong', {}, `Up to ${count} would be lost.`)),
      say('would_delete', 'queue', (count) => `${count} would be deleted.`),
      say('would_dead_letter', 'message', (count) => `Up to ${count} would be dead-lettered.`),
      say('would_expire', 'message', (count) => `${count} would get a shorter time to live.`),
      say('lose_dead_lettering', 'queue', (count) => `${count} would lose dead-lettering.`),
      say('uncounted', 'queue', (count) => `The messages of ${count} could not be counted.`),
      bridges.length > 0 && ['These bridges would end: ', commaList(bridges.map(code)), '. '],
      exchanges.length > 0 && ['These exchanges would lose their alternate exchange: ', commaList(exchanges.map(code))],
      !isDestructive && 'No messages would be removed.',
    ),
    warnings.length > 0 && callout('warning', warnings.join(' ')),
    table(queues, {
      label: 'Affected queues',
      columns: [
        { title: 'Queue', kind: 'main', cell: (queue) => [named(queue.name), vhostTag(queue)] },
        { title: 'Effect', cell: describeQueue },
        numeric('Messages', (queue) => amount(queue.messages)),
        numeric('Dead-lettered', (queue) => amount(queue.would_dead_letter)),
        numeric('Lost', (queue) => amount(queue.would_lose)),
      ],
    }),
    queues.length < sum(previews, 'queue_count') && caption(`Only ${number(queues.length)} queues are listed.`),
  ];
}

/** The end of the button's label, which names the worst effect. @param {Api.Preview[]} previews */
function harm(previews) {
  const [lost, deadLettered] = [sum(previews, 'would_lose'), sum(previews, 'would_dead_letter')];
  if (lost) return ` and lose ${plural(lost, 'message')}`;
  const expiring = sum(previews, 'would_expire');
  if (expiring) return ` and let ${plural(expiring, 'message')} expire`;
  return deadLettered ? ` and dead-letter ${plural(deadLettered, 'message')}` : '';
}

/** @param {Request} request @param {string} query */
const withQuery = (request, query) => ({
  ...request,
  url: request.url + (request.url.includes('?') ? '&' : '?') + query,
});

/** @param {Request} request @returns {Promise<Api.Previewed>} */
const sendDryRun = (request) => send(withQuery(request, 'dry_run=true'));

/**
 * Opens a dialog that first shows what its requests would do. If the broker finds that preview outdated, the dialog
 * shows a new one and asks again.
 * @param {Action & {submit: string}} action
 * @param {{dryRun?: typeof sendDryRun, details?: (result: any) => Child, hasNoInput?: boolean, confirmsLoss?: string, confirmsTie?: () => string}} options
 *   `details` shows the other fields of a dry run. The user must type `confirmsLoss` if messages may be lost, and
 *   `confirmsTie` if a tie of priorities removes a dead-letter route.
 */
export function openWithPreview(action, { dryRun = sendDryRun, details, hasNoInput, confirmsLoss, confirmsTie } = {}) {
  /** @type {{requests: Request[], results: Api.Previewed[]} | undefined} */
  let shown;
  let [completed, wasRefused, isLoading] = [0, false, false];
  const [form, consent] = [action.form ?? new Form({}), new Form({ unlimited: '' })];
  const pending = () => action.requests().slice(completed);

  /** The results of the dry runs, unless the input has changed since. */
  function results() {
    try {
      const requests = pending();
      const isSameFile = !(requests[0].body instanceof File) || requests[0].body === shown?.requests[0].body;
      return shown && isSameFile && JSON.stringify(requests) === JSON.stringify(shown.requests) ? shown.results : [];
    } catch {
      // Invalid input has no preview. Submitting it shows the error.
      return [];
    }
  }
  const previews = () => results().map(({ preview }) => preview);
  const isUncounted = () => sum(previews(), 'uncounted') > 0;

  const withTokens = () => {
    const tokens = consent.values.unlimited ? [] : previews().map((it) => it.confirm);
    return pending().map((request, index) =>
      tokens[index] ? withQuery(request, `confirm=${tokens[index]}`) : request,
    );
  };

  async function load() {
    const requests = pending();
    [shown, consent.values.unlimited, isLoading] = [undefined, '', true];
    try {
      shown = { requests, results: await Promise.all(requests.map(dryRun)) };
    } finally {
      isLoading = false;
    }
  }

  /** @param {AbortSignal} stop */
  async function confirm(stop) {
    const requests = withTokens();
    try {
      for (const [index, request] of requests.entries()) {
        if (stop.aborted) return `Stopped with ${number(requests.length - index)} left.`;
        await send(request);
        completed++;
      }
      return action.success;
    } catch (error) {
      const status = error instanceof ApiError ? error.status : 0;
      // The status is 503 if the broker cannot count the messages again to check the token.
      wasRefused ||= status === 409 || status === 503;
      if (status !== 409) throw error;
      await load();
      const done = completed
        ? `Stopped after ${number(completed)} of ${number(action.requests().length)}`
        : 'Nothing was changed';
      throw new Error(`${done}, because the preview was outdated. Check the new one, and confirm again.`);
    }
  }

  const canConfirm = () => results().length > 0 && (!isUncounted() || !!consent.values.unlimited);
  function textToType() {
    if (!canConfirm()) return '';
    if (confirmsTie && sum(previews(), 'lose_dead_lettering_by_tie')) return confirmsTie();
    return ((sum(previews(), 'would_lose') || consent.values.unlimited) && confirmsLoss) || '';
  }
  openAction({
    ...action,
    form,
    isWide: true,
    requests: withTokens,
    content: () => [
      action.content(),
      results().length > 0 &&
        h(
          'div.stack',
          { role: 'status', mounted: (element) => element.scrollIntoView({ block: 'nearest' }) },
          effects(previews()),
          details?.(results()[0]),
          // The preview of a growing queue is always outdated.
          (wasRefused || isUncounted()) &&
            consent.checkbox('unlimited', 'Proceed even if more messages are removed than this preview shows'),
        ),
    ],
    confirmation: action.confirmation ?? textToType,
    isReady: () => !isLoading,
    submit: () =>
      canConfirm() ? action.submit + (consent.values.unlimited ? ' without a limit' : harm(previews())) : 'Preview',
    isDestructive: () => canConfirm() && (!!action.isDestructive || previews().some((it) => it.destructive)),
    run: (stop) => (canConfirm() ? confirm(stop) : load().then(() => undefined)),
  });
  if (hasNoInput)
    load()
      .catch((error) => form.fail(error))
      .finally(redraw);
}

/** Like `confirmDeletion`, with a preview. @param {string} noun @param {string} name @param {string} url @param {Child} consequence @param {Pick<Action, 'confirmation' | 'done'> & {confirmsLoss?: string}} [options] */
export function previewDeletion(noun, name, url, consequence, { confirmsLoss, ...more } = {}) {
  const object = `${noun} ${visibleName(name)}`;
  openWithPreview(
    {
      title: `Delete ${noun}`,
      content: () => h('p', {}, consequence),
      submit: `Delete ${object}`,
      isDestructive: true,
      requests: () => [remove(url)],
      success: `Deleted ${object}.`,
      ...more,
    },
    { hasNoInput: true, confirmsLoss },
  );
}
