// The stored offsets and the consumers of a stream.

import { put, remove } from '../../lib/api.js';
import { h } from '../../lib/dom.js';
import { duration, number } from '../../lib/format.js';
import { forbids } from '../../lib/session.js';
import { openAction } from '../../ui/dialog.js';
import { Form } from '../../ui/form.js';
import { queueUrl } from '../../ui/objects.js';
import { amount, button, card, loaded, muted, named, row, status } from '../../ui/parts.js';
import { numeric, slicedTable } from '../../ui/table.js';

/** @param {Api.Queue} stream @param {Api.StreamReader} reader */
const offsetUrl = (stream, { name }) => `${queueUrl(stream)}/offsets/${encodeURIComponent(name)}`;

/** @param {Api.Queue} stream @param {Api.StreamReader} reader */
function setOffset(stream, reader) {
  const form = new Form({ offset: String(reader.offset) });
  openAction({
    title: 'Set offset',
    form,
    content: () => [
      h('p', {}, 'The next consumer named ', named(reader.name), ' continues at this offset.'),
      form.input('offset', 'Offset', { type: 'number', min: 0, required: true }),
    ],
    submit: 'Set offset',
    requests: () => [put(offsetUrl(stream, reader), { offset: Number(form.values.offset) })],
    success: 'Set the offset.',
  });
}

/** @param {Api.Queue} stream @param {Api.StreamReader} reader */
function deleteOffset(stream, reader) {
  openAction({
    title: 'Delete offset',
    isDestructive: true,
    content: () => h('p', {}, 'The next consumer named ', named(reader.name), ' starts where it asks to start.'),
    submit: 'Delete offset',
    requests: () => [remove(offsetUrl(stream, reader))],
    success: 'Deleted the offset.',
  });
}

/** @param {Api.Queue} stream @param {Api.StreamReader} reader */
function actions(stream, reader) {
  const denied = reader.consumers ? 'Stop its consumers first.' : forbids('read', stream);
  return row(
    button('Set offset', () => setOffset(stream, reader), { denied }),
    button('Delete offset', () => deleteOffset(stream, reader), { kind: 'danger', denied }),
  );
}

/** @param {Api.Queue} stream @param {import('../../lib/poll.js').Poll<Api.StreamOffsets>} poll */
export const readersTab = (stream, poll) =>
  loaded(poll, ({ readers, first_offset }) =>
    card(
      '',
      slicedTable(readers, {
        label: 'Readers',
        empty: 'The stream has no consumers and no stored offsets.',
        columns: [
          { title: 'Name', kind: 'main', cell: ({ name }) => named(name) },
          numeric('Offset', ({ offset, held_at }) => {
            if (offset < first_offset) return status('warning', `${number(offset)} (removed)`);
            return offset === held_at ? status('warning', `${number(offset)} (requeued)`) : number(offset);
          }),
          numeric('Lag', ({ lag }) => amount(lag)),
          numeric('Behind by', ({ lag_seconds }) => amount(lag_seconds * 1000, duration)),
          numeric('Missed', ({ skipped }) => amount(skipped)),
          numeric('Consumers', ({ consumers }) => amount(consumers)),
          { title: 'Actions', cell: (reader) => (reader.stored ? actions(stream, reader) : muted('Not stored')) },
        ],
      }),
    ),
  );
