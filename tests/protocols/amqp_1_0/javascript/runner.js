// Runs the tests that are named on the standard input. programs.py describes the protocol.

import { once } from 'node:events';
import { createInterface } from 'node:readline';
import rhea from 'rhea';

const tests = await import('./tests.js');

async function run(port, name, test) {
  const container = rhea.create_container();
  const connection = container.connect({ host: '127.0.0.1', port, username: 'guest', password: 'guest', reconnect: false });
  // This promise is also rejected by any link, session or connection error that the test does not handle.
  const broken = once(container, 'disconnected').then(() => Promise.reject(new Error('disconnected')));
  container.on('error', console.error);
  try {
    await Promise.race([tests[test](connection, `/queues/${name}`), broken]);
    return 'passed';
  } catch (error) {
    console.error(error);
    return 'failed';
  } finally {
    connection.close();
  }
}

for await (const line of createInterface({ input: process.stdin })) {
  console.log(await run(...line.split(' ')));
}
