"""Definitions: the import at the start and over HTTP, and the export."""

import json
import signal


def test_a_start_makes_what_is_missing_and_changes_nothing(node, api, tmp_path):
    file = tmp_path / "definitions.json"
    policy = {"vhost": "/", "name": "short", "pattern": "", "definition": {"max-length": 5, "ha-mode": "all"}}
    file.write_text(json.dumps({"queues": [{"vhost": "/", "name": "orders", "durable": True}], "policies": [policy]}))
    node.configure(f"definitions: {file}\nusers: [{{name: guest, password: guest, tags: [administrator]}}]\n")
    node.restart(signal.SIGTERM)
    assert api.get("queues/%2F/orders")["policy"] == "short"
    assert "ha-mode of policy 'short'" in node.log()
    api.delete("queues/%2F/orders")
    api.put("policies/%2F/short", pattern="", definition={"max-length": 9})
    node.restart(signal.SIGKILL)
    assert api.get("queues/%2F/orders")["durable"]
    assert api.get("policies/%2F/short")["definition"] == {"max-length": 9}
