// Takes one message from the queue `orders` of the broker at this port, and prints its headers.

import { createRequire } from "node:module";

const amqp = createRequire(new URL("../../protocols/amqp_0_9_1/javascript/", import.meta.url))("amqplib");

const connection = await amqp.connect(`amqp://127.0.0.1:${process.argv[2]}`);
const channel = await connection.createChannel();
const message = await new Promise((resolve) => channel.consume("orders", resolve));
process.stdout.write(JSON.stringify(message.properties.headers));
channel.ack(message);
await channel.close();
await connection.close();
