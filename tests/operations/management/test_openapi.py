"""schemathesis finds no answer that the OpenAPI document lacks. That it has every route is a test of src/admin/management."""

import os
import subprocess
from pathlib import Path

import pytest

from support.client import Client
from support.waiting import until

# No request can change a user of the file, so the login lasts.
CONFIGURATION = "journal: {segment_size: 8 MiB}\nusers: [{name: guest, password: guest, tags: [administrator]}]\n"


@pytest.mark.parametrize(
    "examples", [pytest.param(3, marks=pytest.mark.extended), pytest.param(100, marks=[pytest.mark.long, pytest.mark.timeout(1800)])]
)
def test_every_answer_is_in_the_document(make_node, tmp_path, examples):
    node = make_node(CONFIGURATION).start()
    channel = node.channel()
    channel.queue_declare("own", exclusive=True)
    channel.basic_consume("own", print)
    until(lambda: Client(node).get("consumers"))
    script = Path(__file__).parent / "api_tools/ask_everything.py"
    subprocess.run([os.environ["API_TOOLS"], script, node.http, str(examples), node.folder / "copy"], cwd=tmp_path, check=True)
