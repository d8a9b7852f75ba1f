"""A peer over AMQP 0-9-1, with pika: see arguments.py."""

import hashlib
import json
import os
import threading

import pika
from arguments import END, parse, parts, say, texts


class Parameters(pika.ConnectionParameters):
    """pika accepts bodies of 64 MiB by default, and no setting allows more than RabbitMQ's 512 MiB."""

    DEFAULT_MAX_INBOUND_MESSAGE_BODY_SIZE = MAX_INBOUND_MESSAGE_BODY_SIZE_LIMIT = 1 << 32


def connect():
    """A connection whose bodies may be long in coming."""
    host, port = os.environ["BROKER"].split(":")
    return pika.BlockingConnection(Parameters(host, int(port), heartbeat=0))


def target(place):
    exchange, key = place.split("/", 1)
    return exchange, key


def subscribe(channel, place):
    """The queue that a source stands for."""
    if "/" not in place:
        channel.queue_declare(place, durable=True)
        return place
    exchange, key = place.split("/", 1)
    queue = channel.queue_declare("", exclusive=True).method.queue
    headers = json.loads(key) if key.startswith("{") else None
    channel.queue_bind(queue, exchange, "" if headers else key, headers)
    return queue


def send(options):
    channel = connect().channel()
    exchange, key = target(options.place)
    headers = dict(pair.split("=", 1) for pair in options.header)
    properties = pika.BasicProperties(delivery_mode=2, headers=headers)
    if options.transaction:
        channel.tx_select()
    else:
        channel.confirm_delivery()
    todo = texts(options)
    if options.roll_back_first:
        for text in todo[: options.transaction]:
            channel.basic_publish(exchange, key, text.encode(), properties)
        channel.tx_rollback()
    for number, text in enumerate(todo, 1):
        channel.basic_publish(exchange, key, text.encode(), properties)
        if options.transaction and number % options.transaction == 0:
            channel.tx_commit()
    for _ in range(options.ends):
        channel.basic_publish(exchange, key, END.encode(), properties)
    if options.transaction:
        channel.tx_commit()
    channel.connection.close()


def receive(options):
    channel = connect().channel()
    queue = subscribe(channel, options.place)
    if options.transaction:
        channel.tx_select()
    channel.basic_qos(prefetch_count=options.transaction or 100)
    ends, held = 0, []
    messages = channel.consume(queue)
    say("ready")
    for method, _, body in messages if options.ends else []:
        text = body.decode()
        channel.basic_ack(method.delivery_tag)
        if text == END:
            ends += 1
        else:
            held.append(text)
        if options.stop_in_transaction and len(held) == options.transaction:
            say("holding")
            threading.Event().wait()
        done = ends == options.ends
        if options.transaction and (done or len(held) == options.transaction):
            channel.tx_commit()
        if done or len(held) >= options.transaction:
            for text in held:
                say(text)
            held = []
        if done:
            break
    channel.cancel()
    channel.connection.close()


def answer(_options):
    channel = connect().channel()
    channel.queue_declare("requests", durable=True)
    messages = channel.consume("requests")
    say("ready")
    for method, properties, body in messages:
        channel.basic_ack(method.delivery_tag)
        if body.decode() == END:
            break
        reply = pika.BasicProperties(correlation_id=properties.correlation_id)
        channel.basic_publish("", properties.reply_to, body.upper(), reply)
    channel.cancel()
    channel.connection.close()


def ask(options):
    channel = connect().channel()
    mine = channel.queue_declare("", exclusive=True).method.queue
    for text in texts(options):
        question = pika.BasicProperties(reply_to=mine, correlation_id=text)
        channel.basic_publish("", "requests", text.encode(), question)
    got = 0
    for _method, properties, body in channel.consume(mine, auto_ack=True):
        say("%s: %s" % (properties.correlation_id, body.decode()))
        got += 1
        if got == options.count:
            break
    channel.connection.close()


def send_file(options):
    channel = connect().channel()
    channel.confirm_delivery()
    exchange, key = target(options.place)
    for part in parts(options):
        channel.basic_publish(exchange, key, part, pika.BasicProperties(delivery_mode=2))
    channel.connection.close()


def receive_file(options):
    channel = connect().channel()
    queue = subscribe(channel, options.place)
    channel.basic_qos(prefetch_count=4)
    digest, got = hashlib.sha256(), 0
    messages = channel.consume(queue)
    say("ready")
    for method, _, body in messages:
        digest.update(body)
        channel.basic_ack(method.delivery_tag)
        got += 1
        if got == options.parts:
            break
    channel.cancel()
    channel.connection.close()
    say(digest.hexdigest())


if __name__ == "__main__":
    told = parse()
    globals()[told.command.replace("-", "_")](told)
