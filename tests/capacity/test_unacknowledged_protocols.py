"""Consumers of the other protocols that hold more unacknowledged messages than fit into memory."""

from contextlib import suppress

import pytest

from capacity import devices, holders
from capacity.consumer import PAUSED_AFTER_SECONDS
from capacity.full_size import BOTH_LIMITS, BOTH_TOPOLOGIES, LONG, scaled
from capacity.ledger import Ledger
from capacity.steps import declare_queues, drain, publish_loads, uniform
from support.memory import MIB
from support.mqtt import PUBLISH

pytestmark = LONG
SIZE = MIB // 2


@BOTH_LIMITS
@BOTH_TOPOLOGIES
@pytest.mark.parametrize("protocol", [holders.amqp_1_0, holders.amqp_0_10, holders.stomp])
def test_a_consumer_with_unlimited_credit_holds_a_backlog(deploy, limit, nodes, protocol):
    with deploy(limit, nodes) as deployment:
        queues = declare_queues(deployment, 1)
        ledger = publish_loads(deployment, uniform(queues, scaled(limit * 3 // 2 // SIZE), SIZE))
        deployment.run(holders.hold, deployment.pod(1), protocol, queues[0], SIZE)
        drain(deployment, ledger, queues, is_ordered=False)


@BOTH_LIMITS
@BOTH_TOPOLOGIES
def test_mqtt_clients_hold_their_backlogs(deploy, limit, nodes):
    def hold(client):
        count = 0
        client.socket.settimeout(PAUSED_AFTER_SECONDS)
        with suppress(TimeoutError):
            while client.expect(PUBLISH):
                count += 1
        return count

    with deploy(limit, nodes) as deployment:
        # The queue of a session drops messages above 64 MiB, so the backlog needs several sessions.
        sessions, ledger = devices.leave_sessions(deployment, limit * 3 // 2 // (96 * SIZE)), Ledger()
        deployment.run(devices.publish_mqtt, deployment.pod(0), ledger.open_book(), uniform(sessions, len(sessions) * scaled(96), SIZE))
        ledger.check_all_confirmed()
        clients = devices.connect_all(deployment, sessions)
        for client in clients:
            deployment.start(hold, client)
        assert any(deployment.finish()), "no client got a message"
        for client in clients:
            client.close()
        devices.bring_back(deployment, ledger, sessions)
