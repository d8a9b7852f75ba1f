"""A login backend with the clients of every protocol. The suite `backends` has the other tests."""

from contextlib import closing

import proton
import pytest
from proton.utils import BlockingConnection, LinkDetached

from operations.backends.services import HttpService
from operations.security.broker import ALL, user
from operations.security.faces import DONE, PROTOCOLS, Amqp010, outcome, round_trip
from support.waiting import TIMEOUT


@pytest.fixture
def broker(start):
    with closing(HttpService()) as service:
        service.denied = {"secrets"}
        yield start(users=[user("inside", permissions=[ALL])], auth_backends={"order": ["http"], "http": service.urls})


@pytest.mark.parametrize("face", PROTOCOLS)
def test_the_backend_decides(broker, connect, face):
    assert outcome(connect, face, broker, "ann", "wrong") != DONE
    round_trip(client := connect(face, broker, "ann", "secret"), "orders")
    assert outcome(client.declare_queue, "secrets") == face.FORBIDDEN


def test_an_amqp_1_0_client_is_offered_a_mechanism_that_works(broker):
    options = {"user": "ann", "password": "secret", "allow_insecure_mechs": True, "timeout": TIMEOUT}
    with closing(BlockingConnection(f"127.0.0.1:{broker.port}", **options)) as connection:
        connection.create_sender("orders").send(proton.Message("order"))
        assert connection.create_receiver("orders").receive().body == "order"
        with pytest.raises(LinkDetached, match="unauthorized-access"):
            connection.create_sender("secrets")


@pytest.mark.parametrize("mechanism", ["PLAIN", "SCRAM-SHA-256"])
def test_no_mechanism_lets_an_internal_user_past_the_backend(broker, connect, mechanism):
    assert outcome(lambda: connect(Amqp010, broker, "inside", mechanism=mechanism)) != DONE
