"""rabbit-hole, the client library of Terraform's provider for RabbitMQ."""

import subprocess

import pytest

from support import provided
from support.waiting import TIMEOUT

pytestmark = pytest.mark.long


def test_a_second_plan_shows_no_change(node):
    uri = f"amqp://app:secret@127.0.0.1:{node.port}/shop"
    done = subprocess.run([provided("RABBIT_HOLE"), node.http, uri], capture_output=True, text=True, timeout=TIMEOUT, check=False)
    assert (done.stdout, done.stderr) == ("done\n", "")
