// Retries, moves or deletes messages: counts them, asks, and then repeats bounded requests.

import { post, send } from '../../lib/api.js';
import { h, redraw } from '../../lib/dom.js';
import { number, pairs, plural } from '../../lib/format.js';
import { openAction } from '../../ui/dialog.js';
import { Form } from '../../ui/form.js';
import { queueUrl, suggestNames } from '../../ui/objects.js';
import { caption, code, commaList } from '../../ui/parts.js';
import { Scan } from './scan.js';

/** @import {Named} from '../../ui/objects.js' */
/** @import {Filters} from './scan.js' */

export const KEEP_KEY = 'Keep the original exchange and routing key, instead of using the queue name as the key';

export const OPERATIONS = {
  retry: {
    verb: 'Retry',
    past: 'Retried',
    effect:
      'Each dead letter returns to the queue in which it failed, and is removed here only after that queue has confirmed it.',
  },
  move: {
    verb: 'Move',
    past: 'Moved',
    effect: 'Each message is removed here only after the destination queue has confirmed it.',
  },
  deliver: {
    verb: 'Deliver',
    past: 'Ended the delay of',
    effect: 'The messages stop waiting, and join the end of the queue now. This cannot be undone.',
  },
  discard: {
    verb: 'Delete',
    past: 'Deleted',
    effect: 'The messages are deleted permanently, and are not dead-lettered.',
  },
};

/** @typedef {keyof typeof OPERATIONS} Operation */

/** Counts the messages that exist now, and notes where they end. @param {AbortSignal} lifetime @param {Named} queue @param {Filters} filters */
function census(lifetime, queue, filters) {
  if (Object.keys(filters).length) {
    /** @type {Scan<Api.MessageSummary>} */
    const scan = new Scan(lifetime, `${queueUrl(queue)}/summary`, () => filters);
    return {
      scan,
      count: () => scan.pages.flatMap((page) => page.groups).reduce((sum, group) => sum + group.count, 0),
    };
  }
  // Without a filter, the first message tells the length of the queue.
  /** @type {Scan<Api.MessagePage>} */
  const scan = new Scan(
    lifetime,
    `${queueUrl(queue)}/browse`,
    (pages) => !pages.at(-1)?.items.length && { paged: true, truncate: 1 },
  );
  return { scan, count: () => scan.pages.at(-1)?.items[0]?.message_count ?? 0 };
}

/** @param {Operation} operation @param {Named[]} queues @param {Filters} filters @param {() => void} changed @param {string} [title] */
export async function openTransfer(operation, queues, filters, changed, title) {
  const { verb, past, effect } = OPERATIONS[operation];
  const publishes = operation === 'move' || operation === 'retry';
  const mayLeaveScheduled = operation === 'deliver' && !filters.ids;
  const lifetime = new AbortController();
  const form = new Form({ destination: '', keepKey: 'on', includeScheduled: '' });
  const suggestions = suggestNames(
    lifetime.signal,
    () => operation === 'move' && ['queues', queues[0].vhost, form.values.destination],
  );
  const parts = queues.map((queue) => ({ queue, taken: 0, ...census(lifetime.signal, queue, filters) }));
  const total = () => parts.reduce((sum, part) => sum + part.count(), 0);
  const held = () => parts.reduce((sum, { scan }) => sum + (scan.pages[0]?.unacknowledged ?? 0), 0);
  const delayed = () =>
    parts.reduce((sum, { scan: { pages } }) => sum + ((pages[0] && 'delayed' in pages[0] && pages[0].delayed) || 0), 0);
  const uncounted = () => parts.find(({ scan }) => !scan.isDone);
  let [moved, skipped, hasStarted] = [0, 0, false];

  /** @param {(typeof parts)[number]} part @param {object} [more] */
  const request = ({ queue, scan, count, taken }, more) =>
    post(`${queueUrl(queue)}/${operation}`, {
      // A scan misses a message that a consumer holds for a moment, and `until` does not exclude that one.
      ...(Object.keys(filters).length > 0 && { count: count() - taken }),
      ...filters,
      until: scan.pages[0]?.until,
      ...(operation === 'move' && { destination: form.values.destination }),
      ...(publishes && !form.values.keepKey && { keep_routing_key: false }),
      ...(mayLeaveScheduled && { include_scheduled: !!form.values.includeScheduled }),
      ...more,
    });

  /** @param {AbortSignal} stop */
  async function run(stop) {
    [skipped, hasStarted] = [0, true];
    let scheduled = 0;
    /** @type {Set<string>} */
    const reasons = new Set();
    for (const part of parts) {
      // A request is never aborted, because its count would be lost.
      for (let /** @type {string | null | undefined} */ after; after !== null && !stop.aborted;) {
        if (part.taken >= part.count()) break;
        /** @type {Api.Moved} */
        const result = await send(request(part, { paged: true, after }));
        part.taken += result.moved;
        moved += result.moved;
        skipped += result.skipped;
        scheduled += result.scheduled ?? 0;
        for (const reason of Object.keys(result.skip_reasons ?? {})) reasons.add(reason);
        if (result.stopped) throw new Error(`Stopped early: ${result.stopped}`);
        after = result.next ?? null;
        redraw();
      }
    }
    const done = `${stop.aborted ? 'Stopped. ' : ''}${past} ${plural(moved, 'message')}.`;
    // The dialog stays open, because a notice would disappear before the reasons are read.
    if (reasons.size) throw new Error(`${done} Skipped ${number(skipped)}: ${[...reasons].slice(0, 5).join('; ')}.`);
    return [
      done,
      skipped && `Skipped ${number(skipped)} that ${filters.state ? 'became due' : 'a consumer took'} first.`,
      scheduled && `Left ${plural(scheduled, 'scheduled message')} waiting.`,
    ]
      .filter(Boolean)
      .join(' ');
  }

  const { ids, state = 'ready', ...conditions } = filters;
  lifetime.signal.addEventListener('abort', () => hasStarted && changed());
  openAction({
    title: title ?? `${verb} messages`,
    form,
    lifetime,
    run,
    canStop: true,
    isDestructive: operation === 'discard',
    content: () => [
      h(
        'p',
        {},
        `This applies to ${ids ? 'the selected' : Object.keys(conditions).length ? `the ${state}` : `all ${state}`} messages in `,
        commaList(queues.map(({ name }) => code(name))),
        pairs(conditions) && [' that match ', code(pairs(conditions))],
        '.',
        !ids && ' Messages that arrive from now on are not affected.',
        !ids && held() > 0 && ` Consumers hold ${plural(held(), 'more message')}, which will stay even if returned.`,
        delayed() > 0 &&
          ` ${plural(delayed(), 'delayed message')} will stay: choose the state Delayed on the Messages tab.`,
      ),
      h('p.muted', {}, effect),
      operation === 'move' &&
        form.input('destination', 'Destination queue', { required: true, suggestions: suggestions() }),
      publishes && form.checkbox('keepKey', KEEP_KEY),
      mayLeaveScheduled &&
        form.checkbox('includeScheduled', 'Also deliver the messages that publishers have scheduled, not only retries'),
      uncounted()?.scan.view(),
      hasStarted &&
        h(
          'div',
          {},
          h('progress', { 'aria-label': 'Progress', max: total(), value: moved + skipped }),
          caption(`${past} ${number(moved)} of ${number(total())}`),
        ),
    ],
    isReady: () => !uncounted() && total() > 0,
    submit() {
      if (mayLeaveScheduled && !form.values.includeScheduled) return 'Deliver the retries';
      return uncounted() ? `${verb} messages` : `${verb} ${plural(Math.max(total() - moved, 0), 'message')}`;
    },
    requests: () => parts.map((part) => request(part)),
  });
  for (const { scan } of parts) await scan.run();
}
