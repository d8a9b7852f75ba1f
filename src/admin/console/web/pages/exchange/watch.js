// Shows the messages that pass through an exchange, with a temporary queue whose binding only observes.

import { get, post, put, remove, send } from '../../lib/api.js';
import { h } from '../../lib/dom.js';
import { EVERY, Poll } from '../../lib/poll.js';
import { param } from '../../lib/router.js';
import { forbids } from '../../lib/session.js';
import { Form, fields } from '../../ui/form.js';
import { queueUrl } from '../../ui/objects.js';
import { button, card, panel } from '../../ui/parts.js';
import { table } from '../../ui/table.js';
import { messageColumns, messageContent, SHOWN_BYTES } from '../messages/content.js';
import { bindingsUrl } from './bindings.js';

const KEPT = 100;
/** The queue expires if the browser goes away. The overflow is explicit, so that a policy cannot make it refuse new copies. */
const ARGUMENTS = { 'x-max-length': KEPT, 'x-overflow': 'drop-head', 'x-expires': 60_000, 'x-queue-type': 'classic' };
/** On the other types, the binding key does not select messages. */
export const WATCHABLE_TYPES = ['direct', 'fanout', 'headers', 'topic'];

/** A policy that dead-letters the dropped copies would duplicate real messages. @param {import('../../ui/objects.js').Named} queue */
async function checkNoDeadLetters(queue) {
  /** @type {Api.Queue} */
  const { policy, effective_policy_definition } = await send(get(queueUrl(queue)));
  if ('dead-letter-exchange' in effective_policy_definition) {
    throw new Error(
      `The policy ${policy} would dead-letter the watched copies. Exclude names that start with console.watch from it.`,
    );
  }
}

/** Returns the view of the tab. @param {AbortSignal} lifetime @param {import('../../ui/objects.js').Named} exchange */
export function watchTab(lifetime, exchange) {
  const { vhost } = exchange;
  const queue = { vhost, name: `console.watch.${crypto.getRandomValues(new BigUint64Array(1))[0].toString(36)}` };
  const form = new Form({ routing_key: '#' });
  let isWatching = false;
  let received = 0;
  /** Newest first. @type {Api.Message[]} */
  let messages = [];
  /** @type {{id: string, view: ReturnType<typeof messageContent>} | undefined} */
  let opened;
  /** @type {Poll<Api.Message[]>} */
  const arrivals = new Poll(
    lifetime,
    () =>
      isWatching &&
      post(`${queueUrl(queue)}/get`, { ackmode: 'ack_requeue_false', count: KEPT, typed: true, truncate: SHOWN_BYTES }),
    EVERY.object,
  );
  const stopIfHidden = () => isWatching && (lifetime.aborted || param('tab') !== 'watch') && void stop();

  async function stop() {
    isWatching = false;
    // The queue expires if this fails.
    await send(remove(queueUrl(queue))).catch(() => {});
  }

  async function start() {
    form.error = '';
    try {
      await send(put(queueUrl(queue), { arguments: ARGUMENTS }));
      await checkNoDeadLetters(queue);
      await send(
        post(bindingsUrl({ vhost, source: exchange.name, destination_type: 'queue', destination: queue.name }), {
          ...form.values,
          arguments: { 'x-fairlead-observe': true },
        }),
      );
      isWatching = true;
      stopIfHidden();
    } catch (error) {
      form.fail(error);
      await stop();
    }
  }

  const open = (/** @type {Api.Message} */ message) => {
    opened = { id: message.id ?? '', view: messageContent(message, vhost) };
  };
  lifetime.addEventListener('abort', stopIfHidden);
  addEventListener('hashchange', stopIfHidden, { signal: lifetime });
  addEventListener('pagehide', () => isWatching && void stop(), { signal: lifetime });
  return () => {
    const added = arrivals.data?.splice(0).map((message) => ({ ...message, id: String(received++) })) ?? [];
    messages = [...added.reverse(), ...messages].slice(0, KEPT);
    if (isWatching && arrivals.error && !arrivals.isOffline) {
      form.fail(`Watching has ended: ${arrivals.error.message}`);
      void stop();
    }
    return [
      h(
        'p.muted',
        {},
        'Watching copies messages to a temporary queue. It does not change how they are routed, returned or confirmed.',
      ),
      card('', [
        fields(
          form.input('routing_key', 'Binding key', { disabled: isWatching }),
          isWatching
            ? button('Stop watching', stop)
            : button('Start watching', start, {
                kind: 'primary',
                denied: forbids('read', exchange) || forbids('configure', queue),
              }),
        ),
        form.generalError(),
        table(messages, {
          label: 'Passing messages',
          key: ({ id }) => id ?? '',
          isSelected: ({ id }) => id === opened?.id,
          columns: messageColumns(open, false),
          empty: h(
            'p.muted',
            {},
            isWatching
              ? 'Waiting for messages…'
              : `The last ${KEPT} messages appear here. A direct exchange needs the exact key.`,
          ),
        }),
      ]),
      opened &&
        panel(
          'Message',
          opened.id,
          () => {
            opened = undefined;
          },
          opened.view(),
        ),
    ];
  };
}
