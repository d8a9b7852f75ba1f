"""RabbitMQ's JMS client, which needs basic.recover in a transaction and the exchange type x-jms-topic."""

import subprocess
from pathlib import Path

import pytest

from support import provided
from support.waiting import TIMEOUT

pytestmark = pytest.mark.long
SELECTED = {
    "colour = 'red'": "0",
    "colour = 'it''s'": "1",
    "colour <> 'red'": "12",
    "colour IS NULL": "3",
    "colour IS NOT NULL AND NOT even": "1",
    "colour IN ('red', 'r_d')": "02",
    "colour NOT IN ('red')": "12",
    "colour LIKE 'r_d'": "02",
    "colour LIKE 'r!_d' ESCAPE '!'": "2",
    "colour NOT LIKE 'r%'": "1",
    "n BETWEEN 1 AND 2": "12",
    "n NOT BETWEEN 1 AND 2": "03",
    "-n * 2 + 1 <= -2.5": "23",
    "even = TRUE": "02",
    "JMSPriority > 1 AND JMSDeliveryMode = 'NON_PERSISTENT'": "23",
}


def run(node, *arguments):
    command = [
        "java",
        "-XX:TieredStopAtLevel=1",
        "-cp",
        f"{provided('SPRING')}/*",
        Path(__file__).parent / "spring/Jms.java",
        str(node.port),
        *arguments,
    ]
    done = subprocess.run(command, capture_output=True, text=True, timeout=2 * TIMEOUT, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout.splitlines()


def test_a_rollback_redelivers(node):
    assert run(node) == ["job false", "job true", "job true"]


def test_a_topic_has_selectors(node):
    assert dict(zip(SELECTED, run(node, *SELECTED))) == SELECTED
