"""aio-pika with `connect_robust`."""

import asyncio
import os
import time

import aio_pika

QUEUE = "aio-pika"


async def receive(message):
    async with message.process():
        body = int(message.body)
        await asyncio.sleep(body / 1000 + 1 - time.time())
        print(f"received {body}")


async def main():
    connection = await aio_pika.connect_robust(f"amqp://guest:guest@{os.environ['BROKER']}/")
    channel = await connection.channel()
    queue = await channel.declare_queue(QUEUE, durable=True)
    await queue.consume(receive)
    while True:
        body = int(time.time() * 1000)
        try:
            message = aio_pika.Message(str(body).encode(), delivery_mode=aio_pika.DeliveryMode.PERSISTENT)
            await channel.default_exchange.publish(message, QUEUE)
            print(f"confirmed {body}")
        except Exception as error:
            print(f"not confirmed: {error!r}")
        await asyncio.sleep(0.05)


asyncio.run(main())
