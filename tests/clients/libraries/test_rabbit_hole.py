"""rabbit-hole, the client library of Terraform's provider for RabbitMQ."""

import subprocess

from support import provided
from support.waiting import TIMEOUT


def test_a_second_plan_shows_no_change(node):
    done = subprocess.run([provided("RABBIT_HOLE"), node.http], capture_output=True, text=True, timeout=TIMEOUT, check=False)
    assert (done.stdout, done.stderr) == ("done\n", "")
