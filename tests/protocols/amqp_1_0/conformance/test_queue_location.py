"""RabbitMQ's Java client uses a queue's location to connect to the node that leads the queue."""

from protocols.amqp_1_0.peer import Management


def test_the_management_node_names_the_same_nodes_as_the_http_api(peer, api, name):
    _, described = Management(peer)("PUT", f"/queues/{name}", {"arguments": {"x-queue-type": "quorum"}})
    listed = api.get(f"queues/%2F/{name}")
    assert (described["leader"], sorted(described["replicas"].elements)) == (listed["leader"], listed["members"])
    assert peer.connection.remote_properties["node"] in listed["members"]
