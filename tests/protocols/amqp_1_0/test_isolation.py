"""What stops one link or session does not stop the others of its connection."""

from proton import Delivery, Message

from protocols.amqp_1_0.raw import Code, composite, message
from support.waiting import until


def test_a_full_queue_and_a_link_without_credit_stop_nothing_else(peer, make_queue, name, queue):
    full = make_queue(f"{name}-full", max_length=1, overflow="reject-publish")
    sender, idle = peer.sender(full), peer.receiver(full)
    assert [sender.send(body).remote_state for body in "ab"] == [Delivery.ACCEPTED, Delivery.REJECTED]
    peer.publish(queue, "passes")
    assert peer.take(queue) == ["passes"]
    assert not idle.arrived()
    assert idle.take() == ["a"]
    assert sender.send("c").remote_state == Delivery.ACCEPTED


def test_a_closed_window_stops_only_its_session_and_holds_few_messages(raw, peer, queue):
    peer.publish(queue, *[Message(body=bytes(50_000))] * 100)
    client = raw().open(window=1)
    client.receiver(0, queue, credit=1000, window=1)
    client.expect(Code.TRANSFER)
    client.begin(channel=1)
    client.receiver(0, queue, credit=70, channel=1)
    for _ in range(70):
        client.expect(Code.TRANSFER)
        assert client.channel == 1
    client.send(Code.FLOW, 1, 1000, 0, 1000)
    assert [client.expect(Code.TRANSFER)[1] for _ in range(29)] == list(range(1, 30))


def test_a_publisher_can_consume_during_a_memory_alarm(make_node, connect, raw):
    node = make_node("memory: {page_out_above: 16 MiB, stop_publishers_above: 16 MiB, spill_transient: false}").start()
    peer = connect(node, trace=False)
    receiver = peer.receiver(dynamic=True)
    sender = peer.sender(receiver.remote.address)

    def is_blocked():
        if sender.link.credit > 0:
            sender.send(Message(body=bytes(100_000)))
        return sender.link.credit <= 0

    until(is_blocked, "the withdrawal of credit", pause=0)
    other = raw(node).open()
    other.sender(0, "orders")
    assert other.expect(Code.FLOW)[6] == 0
    other.transfer(0, 0, message(b"beyond the credit"))
    assert other.error(Code.DETACH) == "amqp:link:transfer-limit-exceeded"
    assert len(receiver.take()) > 100
    assert sender.send("after the alarm").remote_state == Delivery.ACCEPTED


def test_one_connection_carries_10000_links(raw, queue):
    client, accepted = raw().open(), composite(Code.ACCEPTED)
    for first in range(0, 5000, 500):
        pairs = range(first, first + 500)
        for pair in pairs:
            client.receiver(2 * pair, queue, credit=1)
            client.sender(2 * pair + 1, queue)
            client.transfer(2 * pair + 1, pair, message(b""))
        assert {client.expect(Code.TRANSFER)[0] for _ in pairs} == {2 * pair for pair in pairs}
    client.send(Code.DISPOSITION, True, 0, 4999, True, accepted)
    client.send(Code.END)
    assert client.expect(Code.END) == []
