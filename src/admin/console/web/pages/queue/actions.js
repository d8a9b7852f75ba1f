// The dialogs that create, change, pause and delete queues.

import { patch, put, remove } from '../../lib/api.js';
import { h } from '../../lib/dom.js';
import { plural } from '../../lib/format.js';
import { go } from '../../lib/router.js';
import { session } from '../../lib/session.js';
import { visibleName } from '../../lib/text.js';
import { openAction } from '../../ui/dialog.js';
import { Entries, POLICY_KEY_TYPES, SETTING_TYPES } from '../../ui/entries.js';
import { Form, fields } from '../../ui/form.js';
import { openWithPreview } from '../../ui/preview.js';
import { defaultVhost, objectHref, queueUrl } from '../../ui/objects.js';
import { code, commaList } from '../../ui/parts.js';

/** @param {Record<string, string>} settings */
const asArguments = (settings) =>
  Object.fromEntries(Object.entries(settings).map(([name, type]) => [`x-${name}`, type]));

export function addQueue() {
  const form = new Form({ name: '', vhost: defaultVhost(), durable: 'on', auto_delete: '' });
  const { values } = form;
  const entries = Entries.ofJson('argument', asArguments(SETTING_TYPES));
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

/** @param {import('../../ui/objects.js').Named[]} queues @param {() => void} done */
export function deleteQueues(queues, done) {
  const what = queues.length > 1 ? plural(queues.length, 'queue') : `queue ${visibleName(queues[0].name)}`;
  openWithPreview(
    {
      title: queues.length > 1 ? 'Delete queues' : 'Delete queue',
      isDestructive: true,
      done,
      content: () => h('p', {}, 'This permanently deletes ', commaList(queues.map(({ name }) => code(name))), '.'),
      submit: `Delete ${what}`,
      requests: () => queues.map((queue) => remove(queueUrl(queue))),
      success: `Deleted ${what}.`,
    },
    { hasNoInput: true, confirmsLoss: queues.length > 1 ? what : queues[0].name },
  );
}

/** Pauses a running queue, or resumes a paused one. @param {Api.Queue} queue */
export function togglePause(queue) {
  const [verb, consequence] =
    queue.state === 'paused'
      ? ['Resume', 'The consumers get the waiting messages.']
      : ['Pause', 'The queue delivers nothing until it is resumed. It still accepts messages, and they still expire.'];
  openAction({
    title: `${verb} queue`,
    submit: `${verb} queue`,
    success: `${verb}d the queue.`,
    content: () => h('p', {}, consequence),
    requests: () => [put(`${queueUrl(queue)}/${verb.toLowerCase()}`, {})],
  });
}

/** Changes the arguments of a queue in place. @param {Api.Queue} queue */
export function editArguments(queue) {
  const before = new Map(Object.entries(queue.arguments));
  const entries = Entries.ofJson('argument', asArguments(POLICY_KEY_TYPES), queue.arguments);
  const changes = () => {
    const after = new Map(Object.entries(entries.value()));
    const names = [...new Set([...before.keys(), ...after.keys()])];
    const changed = names.filter((name) => JSON.stringify(before.get(name)) !== JSON.stringify(after.get(name)));
    return Object.fromEntries(changed.map((name) => [name, after.get(name) ?? null]));
  };
  openWithPreview({
    title: 'Edit arguments',
    content: () => [h('p', {}, 'The queue keeps its messages and consumers.'), entries.view()],
    submit: 'Save arguments',
    requests: () => [patch(queueUrl(queue), { arguments: changes() })],
    success: 'Changed the arguments.',
  });
}
