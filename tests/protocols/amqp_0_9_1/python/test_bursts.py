"""Many publishes in one write. The broker shares work between similar messages, which must not mix them up."""

import random
import struct

import pytest
from pika import spec

from support.raw import BODY, HEADER, METHOD, encode_frame, encode_method
from support.steps import wait_depth

# Pairs of equal length, so that only a comparison of the bytes tells them apart.
PROPERTIES = [{}, {"message_id": "a"}, {"message_id": "b"}, {"headers": {"abc": []}}, {"headers": {"BCC": []}}]


def encode_publish(queue, properties, body, exchange=""):
    header = struct.pack(">HHQ", 60, 0, len(body)) + b"".join(spec.BasicProperties(**properties).encode())
    method = encode_method(spec.Basic.Publish(exchange=exchange, routing_key=queue))
    return encode_frame(METHOD, 1, method) + encode_frame(HEADER, 1, header) + (body and encode_frame(BODY, 1, body))


@pytest.mark.parametrize("auto_ack", [False, True])
def test_runs_of_similar_messages_keep_their_properties_bodies_and_numbers(raw, channel, queue, auto_ack):
    rng, sent, received = random.Random(1), [], []
    for _ in range(150):
        properties, size = rng.choice(PROPERTIES), rng.choice([0, 16, 16, 16, 17, 1024, 1025])
        sent += [(properties, rng.randbytes(size)) for _ in range(rng.choice([1, 2, 3, 20]))]

    def receive(_, method, properties, body):
        received.append((method.delivery_tag, properties.message_id, properties.headers or {}, body))
        if len(received) == len(sent):
            channel.stop_consuming()

    channel.basic_consume(queue, receive, auto_ack=auto_ack)
    publisher = raw()
    publisher.call(publisher.open_channel(), spec.Confirm.Select(), spec.Confirm.SelectOk)
    publisher.send(b"".join(encode_publish(queue, *message) for message in sent))
    while publisher.expect(1, spec.Basic.Ack).delivery_tag != len(sent):
        pass
    channel.connection.call_later(60, channel.stop_consuming)
    channel.start_consuming()
    assert received == [
        (tag, properties.get("message_id"), {name: [] for name in properties.get("headers", {}) if name != "BCC"}, body)
        for tag, (properties, body) in enumerate(sent, 1)
    ]
    if not auto_ack:
        channel.basic_ack(len(sent) - 7, multiple=True)
        channel.basic_nack(len(sent), multiple=True)
        wait_depth(channel, queue, 7)
        assert [channel.basic_get(queue, auto_ack=True)[2] for _ in range(7)] == [body for _, body in sent[-7:]]


def test_a_wrong_frame_end_in_a_run_closes_the_connection(raw, queue):
    publisher, publish = raw(), encode_publish(queue, {}, b"body")
    publisher.open_channel()
    publisher.send(publish * 10 + publish[:-1] + b"\0")
    publisher.connection_closed_with(501)


def test_a_refused_publish_cancels_only_the_acknowledgements_after_it(raw, channel, queue, names):
    worker = raw()
    worker.open_channel()
    for job in (b"done", b"refused"):
        worker.publish(1, "", queue, job)
    wait_depth(channel, queue, 2)
    for _ in range(2):
        worker.method(1, spec.Basic.Get(queue=queue))
        worker.expect_content(1, spec.Basic.GetOk)
    first, second = (encode_frame(METHOD, 1, encode_method(spec.Basic.Ack(tag))) for tag in (1, 2))
    results = [encode_publish(queue, {}, b"result", exchange) for exchange in ("amq.direct", names.exchange())]
    worker.send(results[0] + first + results[1] + second)
    worker.channel_closed_with(1, 404)
    wait_depth(channel, queue, 1)
    assert [channel.basic_get(queue, auto_ack=True)[2] for _ in range(2)] == [b"refused", None]
