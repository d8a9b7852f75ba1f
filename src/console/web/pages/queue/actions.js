// The dialogs that create and delete queues.

import { get, messageOf, put, remove, send } from '../../lib/api.js';
import { h } from '../../lib/dom.js';
import { plural } from '../../lib/format.js';
import { go } from '../../lib/router.js';
import { session } from '../../lib/session.js';
import { visibleName } from '../../lib/text.js';
import { openAction } from '../../ui/dialog.js';
import { Entries, QUEUE_SETTINGS } from '../../ui/entries.js';
import { Form, fields } from '../../ui/form.js';
import { announce } from '../../ui/notices.js';
import { defaultVhost, objectHref, queueUrl } from '../../ui/objects.js';
import { code, commaList } from '../../ui/parts.js';

export function addQueue() {
  const form = new Form({ name: '', vhost: defaultVhost(), durable: 'on', auto_delete: '' });
  const { values } = form;
  const known = {
    ...QUEUE_SETTINGS,
    'max-priority': 'number',
    'queue-type': 'string',
    'single-active-consumer': 'boolean',
  };
  const entries = Entries.ofJson(
    'argument',
    Object.fromEntries(Object.entries(known).map(([name, type]) => [`x-${name}`, type])),
  );
  openAction({
    title: 'Add queue',
    createsOnly: true,
    form,
    content: () => [
      fields(form.input('name', 'Name', { required: true }), form.select('vhost', 'Virtual host', session.vhosts)),
      form.checkbox('durable', 'Durable: it survives a restart'),
      form.checkbox('auto_delete', 'Delete it when its last consumer leaves'),
      entries.view(),
    ],
    submit: 'Add queue',
    requests: () => [
      put(queueUrl(values), {
        durable: !!values.durable,
        auto_delete: !!values.auto_delete,
        arguments: entries.value(),
      }),
    ],
    success: 'Added the queue.',
    done: () => go(objectHref('queue', values)),
  });
}

/** @param {import('../../ui/objects.js').Named[]} names @param {() => void} done */
export async function deleteQueues(names, done) {
  /** @type {Api.Queue[]} */
  let queues;
  try {
    queues = await Promise.all(names.map((name) => send(get(queueUrl(name)))));
  } catch (error) {
    return announce(messageOf(error));
  }
  const held = (/** @type {Api.Queue} */ queue) =>
    (queue.messages ?? 0) + (queue.messages_dlx ?? 0) + (queue.messages_delayed ?? 0);
  const messages = queues.reduce((sum, queue) => sum + held(queue), 0);
  const consumers = queues.reduce((sum, queue) => sum + (queue.consumers ?? 0), 0);
  const what = queues.length > 1 ? plural(queues.length, 'queue') : `queue ${visibleName(queues[0].name)}`;
  // A queue that was shown as empty is not deleted if a message has arrived since.
  const remaining = queues.map((queue) => remove(queueUrl(queue) + (held(queue) ? '' : '?if-drained=true')));
  openAction({
    title: queues.length > 1 ? 'Delete queues' : 'Delete queue',
    isDestructive: true,
    done,
    content: () =>
      h(
        'p',
        {},
        'This permanently deletes ',
        commaList(queues.map(({ name }) => code(name))),
        messages ? ', including any messages that arrive in the meantime.' : '.',
        consumers > 0 && ` It cancels ${plural(consumers, 'consumer')}.`,
      ),
    confirmation: messages ? (queues.length > 1 ? what : queues[0].name) : undefined,
    submit: `Delete ${what}${messages ? ` and ${plural(messages, 'message')}` : ''}`,
    requests: () => remaining,
    run: async (stop) => {
      for (; remaining.length && !stop.aborted; remaining.shift()) await send(remaining[0]);
      return remaining.length ? `Stopped with ${plural(remaining.length, 'queue')} left.` : `Deleted ${what}.`;
    },
  });
}
