// Tests with rhea. Each gets a connection that is still opening, and the address of an empty queue.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import rhea from 'rhea';
import frames from 'rhea/lib/frames.js';
import terminus from 'rhea/lib/terminus.js';

const { types } = rhea;
const VALUE_SECTION = Buffer.from([0x00, 0x53, 0x77]);
const MANUAL = { credit_window: 0, autoaccept: false };
const [ACCEPTED, REJECTED, COORDINATOR, DECLARE, DISCHARGE, TRANSACTIONAL_STATE] = [0x24, 0x25, 0x30, 0x31, 0x32, 0x34];

const composite = (code, ...fields) => types.described(types.wrap_ulong(code), types.wrap_list(fields));
const numbers = (count) => Array.from({ length: count }, (_, index) => index + 1);
const bodies = (events) => events.map((event) => event.message.body);

function collect(link, event, count) {
  const events = [];
  return new Promise((resolve) => link.on(event, (context) => events.push(context) === count && resolve(events)));
}

async function sendAll(sender, values) {
  for (const body of values) {
    while (!sender.sendable()) await once(sender, 'sendable');
    sender.send({ body });
  }
}

async function publish(connection, address, ...values) {
  const sender = connection.open_sender(address);
  await Promise.all([collect(sender, 'accepted', values.length), sendAll(sender, values)]);
}

// Accepts the available messages, and returns their bodies.
async function take(connection, source) {
  const receiver = connection.open_receiver({ source, credit_window: 0 });
  const events = [];
  receiver.on('message', (event) => events.push(event));
  receiver.add_credit(5000);
  receiver.drain_credit();
  await once(receiver, 'receiver_drained');
  return bodies(events);
}

async function close(receiver) {
  receiver.close();
  await once(receiver, 'receiver_close');
}

// Sets the credit with a flow frame whose further fields rhea has no API for.
function flow(receiver, credit, fields) {
  const { incoming, outgoing } = receiver.session;
  receiver.credit = credit;
  receiver.session.output(frames.flow({
    next_incoming_id: incoming.next_transfer_id,
    incoming_window: incoming.window,
    next_outgoing_id: outgoing.next_transfer_id,
    outgoing_window: outgoing.window,
    handle: receiver.local.handle,
    delivery_count: receiver.delivery_count,
    link_credit: credit,
    ...fields,
  }));
}

export async function openBeginAttachAndFlowArePipelined(connection, queue) {
  const receiver = connection.open_receiver({ source: `queue://${queue.split('/').pop()}-new`, ...MANUAL });
  receiver.add_credit(1);
  const [events] = await Promise.all([once(receiver, 'message'), publish(connection, `${queue}-new`, 'hello')]);
  assert.deepEqual(bodies(events), ['hello']);
}

export async function aRefusedLinkHasANullTerminusAndIgnoresItsFlow(connection, queue) {
  const receiver = connection.open_receiver(`${queue}-missing`);
  receiver.add_credit(1);
  await once(receiver, 'receiver_error');
  assert.equal(receiver.error.condition, 'amqp:not-found');
  assert.equal(types.unwrap(receiver.source) ?? null, null);
  await publish(connection, queue, 'the session continues');
}

export async function aDrainContinuesAcrossTheSessionWindow(connection, queue) {
  await publish(connection, queue, ...numbers(3000));
  assert.deepEqual(await take(connection, queue), numbers(3000));
}

export async function outcomesAreSentInRanges(connection, queue) {
  let dispositions = 0;
  const handle = connection.on_disposition;
  connection.on_disposition = (frame) => {
    dispositions++;
    handle.call(connection, frame);
  };
  await publish(connection, queue, ...numbers(1000));
  assert.ok(dispositions < 1000, `${dispositions} dispositions`);
}

export async function aSelectorReadsTypedProperties(connection, queue) {
  const sender = connection.open_sender(queue);
  await once(sender, 'sendable');
  for (const weight of [-1, 2.5, 300, 2 ** 40, '7']) sender.send({ body: weight, application_properties: { weight } });
  await collect(sender, 'accepted', 5);
  assert.deepEqual(await take(connection, { address: queue, filter: rhea.filter.selector('weight > 2') }), [2.5, 300, 2 ** 40]);
}

export async function aTerminusMayHaveASymbolicDescriptor(connection, queue) {
  await publish(connection, queue, 'hello');
  const receiver = connection.open_receiver(queue);
  receiver.local.attach.source = types.described(types.wrap_symbol('amqp:source:list'), types.wrap_list([queue]));
  assert.deepEqual(bodies(await once(receiver, 'message')), ['hello']);
}

export async function aDynamicSourceReceivesFromTheAnonymousRelay(connection) {
  const receiver = connection.open_receiver({ source: { dynamic: true } });
  await once(receiver, 'receiver_open');
  connection.send({ to: receiver.source.address, body: { nested: [1, 'two'] } });
  assert.deepEqual(bodies(await once(receiver, 'message')), [{ nested: [1, 'two'] }]);
}

export async function echoConfirmsThatCreditIsWithdrawn(connection, queue) {
  const receiver = connection.open_receiver({ source: queue, ...MANUAL });
  receiver.add_credit(10);
  await once(receiver, 'receiver_open');
  flow(receiver, 0, { echo: true });
  await once(receiver, 'receiver_flow');
  await publish(connection, queue, 'hello');
  assert.deepEqual(await take(connection, queue), ['hello']);
}

export async function aResumedLinkHasNoUnsettledDeliveries(connection, queue) {
  const receiver = connection.open_receiver({ source: queue, unsettled: types.Map32([types.wrap_binary(Buffer.from('tag')), types.Null()]) });
  await once(receiver, 'receiver_open');
  assert.deepEqual(receiver.remote.attach.unsettled ?? {}, {});
}

async function closeWithDefaultOutcome(connection, address, outcome) {
  await publish(connection, address, 'delivered', 'waiting');
  const receiver = connection.open_receiver({ source: { address, default_outcome: composite(outcome) }, ...MANUAL });
  receiver.add_credit(1);
  await once(receiver, 'message');
  await close(receiver);
  assert.deepEqual(await take(connection, address), ['waiting']);
}

export async function theDefaultOutcomeAcceptedRemoves(connection, queue) {
  await closeWithDefaultOutcome(connection, queue, ACCEPTED);
  assert.deepEqual(await take(connection, `${queue}-dead`), []);
}

export async function theDefaultOutcomeRejectedDeadLetters(connection, queue) {
  await closeWithDefaultOutcome(connection, queue, REJECTED);
  assert.deepEqual(bodies(await once(connection.open_receiver(`${queue}-dead`), 'message')), ['delivered']);
}

// Attaches to the transaction coordinator. The result sends a command, and returns the state of its delivery.
async function coordinator(connection) {
  const sender = connection.open_sender({});
  sender.local.attach.source = terminus.source({ outcomes: ['amqp:accepted:list', 'amqp:rejected:list'] }).described();
  sender.local.attach.target = composite(COORDINATOR);
  await once(sender, 'sendable');
  return async (...command) => {
    // rhea would replace the descriptor of a described body with that of the section.
    const body = new types.Writer();
    body.write(composite(...command));
    const delivery = sender.send(Buffer.concat([VALUE_SECTION, body.toBuffer()]), undefined, 0);
    await once(sender, 'settled');
    return delivery.remote_state;
  };
}

// Acquires a message in a transaction, and returns the bodies that are available after the discharge.
async function acquire(connection, queue, { accept, fail }) {
  await publish(connection, queue, 'hello');
  const control = await coordinator(connection);
  const id = (await control(DECLARE)).value[0];
  const receiver = connection.open_receiver({ source: queue, ...MANUAL });
  await once(receiver, 'receiver_open');
  flow(receiver, 1, { properties: { 'txn-id': id } });
  const [{ delivery }] = await once(receiver, 'message');
  // rhea exposes the fields of a transfer's state, but not its descriptor.
  assert.deepEqual(delivery.remote_state, [id.value]);
  if (accept) delivery.update(true, composite(TRANSACTIONAL_STATE, id, composite(ACCEPTED)));
  assert.deepEqual(await take(connection, queue), []);
  assert.equal((await control(DISCHARGE, id, fail)).constructor.composite_type, 'accepted');
  if (accept) await close(receiver);
  return take(connection, queue);
}

export async function aRollbackUndoesATransactionalAcquisition(connection, queue) {
  assert.deepEqual(await acquire(connection, queue, { accept: false, fail: true }), ['hello']);
}

export async function aCommitKeepsATransactionalAcquisition(connection, queue) {
  assert.deepEqual(await acquire(connection, queue, { accept: false, fail: false }), []);
}

export async function aMessageIsAcquiredAndAcceptedInOneTransaction(connection, queue) {
  assert.deepEqual(await acquire(connection, queue, { accept: true, fail: false }), []);
}

export async function aDistributedTransactionIsRejected(connection) {
  const control = await coordinator(connection);
  assert.equal((await control(DECLARE, Buffer.from('global id'))).error.condition, 'amqp:not-implemented');
}
