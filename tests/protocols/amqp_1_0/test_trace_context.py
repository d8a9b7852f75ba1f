"""The broker's spans for AMQP 1.0 messages."""

import json

from proton import Delivery, Message, symbol

from operations.traces.receiver import Receiver
from protocols.amqp_1_0.peer import Transaction
from protocols.amqp_1_0.sections import FOOTER, section

TRACE, PRODUCER = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"
MESSAGE = Message(body="traced", properties={"traceparent": f"00-{TRACE}-{PRODUCER}-01"})


def test_spans_record_outcomes_and_leave_signed_messages_unchanged(make_node, connect):
    with Receiver() as spans:
        node = make_node(json.dumps({"traces": {"endpoint": f"http://127.0.0.1:{spans.server_port}"}})).start()
        peer = connect(node)
        peer.sender("/exchanges/amq.direct/nowhere").send(MESSAGE)
        peer.publish("queue://q", MESSAGE, bytes(MESSAGE.encode()) + section(FOOTER, {symbol("x-opt-signature"): 1}))
        plain, signed = peer.receiver("q").drain()
        plain.settle(Delivery.MODIFIED, undeliverable=True)
        transaction = Transaction(peer.coordinator())
        transaction.settle(signed)
        transaction.commit()
        peer.close()
        node.terminate()
        spans.shutdown()
    unroutable, published, _ = spans.of("publish")
    assert (unroutable.attributes["error.type"], published.outcome) == ("unroutable", "confirmed")
    assert published.attributes["network.protocol.version"] == "1.0"
    delivered = spans.of("deliver")
    assert [span.parent for span in delivered] == [published.id, PRODUCER]
    assert plain.message.properties == {"traceparent": f"00-{TRACE}-{delivered[0].id}-01"}
    assert signed.message.properties == MESSAGE.properties
    assert [span.outcome for span in spans.of("settle")] == ["modified", "accepted"]
