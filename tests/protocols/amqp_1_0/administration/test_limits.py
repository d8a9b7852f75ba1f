"""The limits of users, virtual hosts and the broker, and the timeouts."""

import time

import pytest
from proton import Link

from protocols.amqp_1_0.administration.checks import LIMIT, ORDERS, assert_works, refusal, rejection
from protocols.amqp_1_0.administration.wire import Sasl, WebSocket
from protocols.amqp_1_0.peer import Management, Transaction
from support.waiting import until


@pytest.mark.parametrize("owner", ["user-limits", "vhost-limits"])
def test_max_connections(secured, tenant, name, owner):
    secured.admin("PUT", owner, name, "max-connections", value=1)
    first = tenant()
    # A user's limit applies during SASL, whose outcome has no error condition.
    assert refusal(tenant)[0] == "transport" if owner == "user-limits" else refusal(tenant) == ("connection", LIMIT)
    first.close()
    assert_works(tenant())


def test_max_channels_counts_sessions_but_not_transactions(secured, tenant, name):
    secured.admin("PUT", "user-limits", name, "max-channels", value=1)
    peer = tenant()
    Transaction(peer.coordinator()).commit()
    assert refusal(lambda: peer.sender(ORDERS, session=peer.begin()))[0] == "connection"


def test_max_publish_rate_delays_and_loses_nothing(secured, tenant, name):
    secured.admin("PUT", "user-limits", name, "max-publish-rate", value=20)
    sender, began = tenant().sender(ORDERS), time.monotonic()
    for number in range(40):
        sender.send(number)
    assert time.monotonic() - began > 0.8
    assert sender.peer.take(ORDERS) == list(range(40))


def test_max_queues_applies_to_every_way_of_creating_one(secured, tenant, name):
    secured.admin("PUT", "vhost-limits", name, "max-queues", value=1)
    peer = tenant()
    for source in ({"address": "queue://new"}, {"address": "topic://news"}, {"dynamic": True}):
        assert refusal(peer.receiver, **source) == ("link", LIMIT)
    assert Management(peer)("PUT", "/queues/new", {})[0] == 403


def test_max_bytes_rejects_messages_until_there_is_space(secured, tenant, name):
    secured.admin("PUT", "vhost-limits", name, "max-bytes", value=1000)
    sender = tenant().sender(ORDERS)
    assert until(lambda: rejection(sender.send("x" * 600)), "a rejection") == LIMIT
    sender.peer.take(ORDERS)
    until(lambda: not rejection(sender.send("x")), "space for a message")


@pytest.mark.parametrize(
    ("method", "path", "body", "words"),
    [
        ("PUT", "/queues/" + "n" * 256, {}, "at most 255"),
        ("PUT", "/queues/%FF", {}, "UTF-8"),
        ("PUT", "/queues/a%0Ab", {}, "line breaks"),
        ("PUT", "/queues/q", {"durabel": True}, "durabel"),
        ("PUT", "/queues/q", {"durable": 1}, "boolean"),
        ("PUT", "/queues/q", {"arguments": {"k" * 256: 1}}, "255"),
        ("PUT", "/queues/q", {"arguments": {"x-max-length": -1}}, "x-max-length"),
        ("DELETE", f"{ORDERS}?if-empty=true", None, "if-empty"),
        ("DELETE", "/bindings/src=e;dstq=q;dste=e;key=;args=", None, "either"),
        ("POST", "/bindings", {"source": "amq.topic"}, "destination_queue"),
    ],
    ids=lambda value: str(value)[:20],
)
def test_an_invalid_management_request_says_what_was_expected(secured, log_in, method, path, body, words):
    status, text = Management(log_in(secured.port))(method, path, body)
    assert status == 400 and words in text


def test_reloaded_limits_apply_to_new_connections(start, log_in, capsys):
    node = start()
    node.settings["limits"] = {"message_size": "64 KiB", "frame_size": "8 KiB", "consumers_per_channel": 2, "unsettled_per_consumer": 2}
    node.reload()
    until(lambda: log_in(node.port).transport.remote_max_frame_size == 8192, "the reload", pause=0.05)
    peer = log_in(node.port)
    peer.publish("orders", 1, 2, 3)
    assert len(peer.receiver(ORDERS).drain()) == 2
    # Proton obeys the limit on links silently, and shows it only in its trace.
    assert "handle-max=0x1]" in capsys.readouterr().out
    assert refusal(log_in(node.port).sender(ORDERS).send, "x" * 200_000) == ("link", "amqp:link:message-size-exceeded")


def test_the_acknowledgement_timeout_returns_the_message(secured, tenant, name):
    secured.admin("PUT", "queues", name, "slow", arguments={"x-consumer-timeout": 200})
    peer = tenant()
    peer.publish("slow", 1)
    receiver = peer.receiver("slow")
    receiver.receive()
    assert refusal(receiver.wait, lambda: False) == ("link", "amqp:precondition-failed")
    assert tenant().receiver("slow").receive().message.delivery_count == 1


def test_the_default_acknowledgement_timeout_does_not_apply(start, log_in):
    node = start(timeouts={"acknowledgement": "1 s"})
    node.admin("PUT", "queues", "/", "clock", arguments={"x-consumer-timeout": 1500})
    peer = log_in(node.port)
    slow, clock = peer.receiver("slow"), peer.receiver("clock")
    peer.publish("slow", 1)
    peer.publish("clock", 1)
    received = slow.receive()
    clock.receive()
    assert clock.error() == "amqp:precondition-failed"
    received.accept()
    assert slow.take() == peer.take("slow") == []


def test_clients_that_stall_are_disconnected(start, log_in):
    node = start(timeouts={"handshake": "2 s", "unread": "1 s"})
    silent = [Sasl(node.socket()).stream, WebSocket(node.socket(port=node.http_port)).socket]
    for options in ({}, {"wrap": WebSocket}):
        peer = log_in(node.http_port if options else node.port, **options)
        peer.receiver("topic://large", credit=100, link={"snd_settle_mode": Link.SND_SETTLED})
    log_in(node.port, trace=False).publish("topic://large", *["x" * 500_000] * 32)
    until(lambda: node.log().count("timeouts.unread") >= 2, "the end of both consumers")
    assert [socket.recv(1) for socket in silent] == [b"", b""]
