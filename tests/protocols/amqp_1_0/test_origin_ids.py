"""The delivery tags of FAIRLEAD_BRIDGE_V1, as a publisher other than a bridge can send them."""

import struct

from proton import Delivery, Message, symbol

BRIDGE = {"desired_capabilities": [symbol("FAIRLEAD_BRIDGE_V1")]}


def test_an_origin_id_suppresses_only_the_messages_of_the_same_user(api, connect, peer, queue, name):
    def send(connection, body, sequence=1):
        sender = connection.sender(queue)
        sender.wait(lambda: sender.link.credit > 0, "credit")
        delivery = sender.link.delivery(struct.pack(">4Q", 7, 7, sequence, 0))
        sender.link.stream(Message(body=body).encode())
        sender.link.advance()
        assert sender.outcome(delivery).remote_state == Delivery.ACCEPTED

    api.put(f"users/{name}", password="password", tags="")
    api.put(f"permissions/%2F/{name}", configure="", write=".*", read="")
    send(connect(user=name, password="password", **BRIDGE), "another user")
    send(peer, "no capability")
    send(connect(**BRIDGE), "first")
    send(connect(**BRIDGE), "duplicate")
    send(peer, "no capability")
    send(connect(**BRIDGE), "last", 2**64 - 1)
    assert peer.take(queue) == ["another user", "no capability", "first", "no capability", "last"]
