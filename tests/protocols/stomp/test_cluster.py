"""Senders and subscribers on different nodes of a cluster."""

from protocols.stomp.wire import WebSocket
from support.steps import get_one

PERSISTENT = {"persistent": "true"}
DURABLE = {"durable": "true", "auto-delete": "false", "ack": "client"}


def test_messages_cross_the_nodes_and_outlast_one(members, dial):
    first, second, third = members.started(3)
    sender, subscriber = dial(first.port).log_in(), dial(second.port).log_in()
    browser = dial(int(third.http.rsplit(":", 1)[1]), WebSocket).log_in().subscribe("/topic/news.*")

    subscriber.subscribe("/queue/work", {"id": "work", "ack": "client-individual"})
    sender.send("/queue/work", b"question", headers={**PERSISTENT, "reply-to": "/temp-queue/a", "colour": "red"})
    request = subscriber.message()
    assert (request.body, request.headers["colour"]) == (b"question", "red")
    transaction = {"transaction": "t"}
    subscriber.request("BEGIN", transaction).post("ACK", {"id": request.headers["ack"], **transaction})
    subscriber.post("SEND", {"destination": "/queue/done", **PERSISTENT, **transaction}, b"done").request("COMMIT", transaction)
    subscriber.send(request.headers["reply-to"], b"answer")
    assert sender.bodies(1) == [b"answer"]
    assert get_one(third.channel(), "done").body == b"done"

    subscriber.subscribe("/topic/news.*", DURABLE)
    sender.send("/topic/news.a", b"news", headers=PERSISTENT)
    assert browser.bodies(1) == subscriber.bodies(1) == [b"news"]

    second.kill()
    message = dial(third.port).log_in().subscribe("/topic/news.*", DURABLE).message()
    assert (message.body, message.headers["destination"]) == (b"news", "/topic/news.a")
    assert sender.send("/queue/work", b"next", headers=PERSISTENT).subscribe("/queue/work").bodies(1) == [b"next"]


def test_a_commit_declares_a_deleted_queue_again_even_if_its_client_has_left(members, dial):
    first, second, third = members.started(3)
    dial(first.port).log_in().send("/queue/kept", b"earlier")
    client, channel, transaction = dial(second.port).log_in(), third.channel(), {"transaction": "t"}
    client.request("BEGIN", transaction)
    for queue in ("/queue/kept", "/queue/deleted"):
        client.send(queue, b"result", headers=transaction)
    channel.queue_delete("deleted")
    client.post("COMMIT", transaction).socket.close()
    assert dial(third.port).log_in().subscribe("/queue/kept").bodies(2) == [b"earlier", b"result"]
    assert get_one(channel, "deleted").body == b"result"
