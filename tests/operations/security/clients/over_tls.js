// amqplib logs in by a token that lets it only declare, renews the token, and prints the message that it has sent to itself.
import { readFileSync } from "node:fs";
import amqp from "amqplib";

const { AUTHORITY, PORT, FIRST_TOKEN, SECOND_TOKEN } = process.env;
const connection = await amqp.connect(`amqps://any:${FIRST_TOKEN}@localhost:${PORT}`, { ca: [readFileSync(AUTHORITY)], family: 4 });
const channel = await connection.createConfirmChannel();
const { queue } = await channel.assertQueue("", { exclusive: true });
await connection.updateSecret(Buffer.from(SECOND_TOKEN), "renewed");
channel.sendToQueue(queue, Buffer.from("two apples"));
await channel.waitForConfirms();
console.log((await channel.get(queue, { noAck: true })).content.toString());
await connection.close();
