// Starts the image with Testcontainers, prints the broker's URL, and stops it when the input ends.
const { text } = require("node:stream/consumers");
const { RabbitMQContainer } = require("@testcontainers/rabbitmq");

async function main() {
  const container = await new RabbitMQContainer(process.argv[2]).start();
  console.log(container.getAmqpUrl());
  await text(process.stdin);
  await container.stop();
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
