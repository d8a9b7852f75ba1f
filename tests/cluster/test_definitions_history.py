"""An upgrade keeps the history of the definitions file. The test is in this suite because it has the earlier releases."""

import json
import signal

import pytest

from operations.management.definitions import lifted, set_tags_and_limits, tags_and_limits
from support import provided
from support.node import binary


@pytest.mark.long
def test_an_upgrade_does_not_apply_an_unchanged_file(make_node, tmp_path):
    definitions = lifted(True)
    definitions["users"].append({"name": "guest", "password": "guest", "tags": ["administrator"]})
    (file := tmp_path / "definitions.json").write_text(json.dumps(definitions))
    node = make_node(f"definitions: {file}\n")
    node.binary = provided("LATEST_FAIRLEAD")
    set_tags_and_limits(node.start())
    node.binary = binary()
    for _ in range(2):
        node.restart(signal.SIGTERM)
        assert tags_and_limits(node) == (["administrator"], 3)
