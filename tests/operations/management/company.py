"""The definitions of a made-up company, as RabbitMQ exports them."""

import base64
import hashlib
from collections import defaultdict


def user(name, algorithm="sha256"):
    """A user whose password is their name."""
    hashed = base64.b64encode(b"salt" + hashlib.new(algorithm, b"salt" + name.encode()).digest()).decode()
    return {"name": name, "password_hash": hashed, "hashing_algorithm": f"rabbit_password_hashing_{algorithm}", "tags": ["management"], "limits": {}}


def definitions(vhosts, queues_each):
    file = defaultdict(list, rabbit_version="3.13.7", global_parameters=[{"name": "cluster_name", "value": "shop"}])
    for number in range(vhosts):
        file["vhosts"].append({"name": f"team{number}"})
        file["users"] += [user(f"team{number}-app{app}") for app in range(5)]
        for section, fields in contents(f"team{number}", queues_each):
            file[section].append({"vhost": f"team{number}", **fields})
    return file


def contents(vhost, queues):
    lasting = {"durable": True, "auto_delete": False}
    for app in range(5):
        yield "permissions", {"user": f"{vhost}-app{app}", "configure": rf"^app{app}\.", "write": ".*", "read": r"^(?!secret\.)"}
        yield "exchanges", {"name": f"events{app}", "type": "topic", "internal": False, "arguments": {}, **lasting}
    yield "topic_permissions", {"user": f"{vhost}-app0", "exchange": "events0", "write": "^job", "read": ".*"}
    for number in range(queues):
        name = f"app{number % 5}.job{number}" + (".dead" if number % 10 == 9 else "")
        yield "queues", {"name": name, "arguments": {"x-queue-type": "classic" if number % 4 else "quorum"}, **lasting}
        for key in (f"job{number}.#", f"all.{number}"):
            yield "bindings", {"source": f"events{number % 5}", "destination": name, "destination_type": "queue", "routing_key": key, "arguments": {}}
    policy = {"apply-to": "queues", "priority": 0, "pattern": r"^(?!amq\.)"}
    yield "policies", policy | {"name": "old", "definition": {"message-ttl": 86_400_000}}
    yield "policies", policy | {"name": "work", "priority": 1, "pattern": r"^(?!.*\.dead$)", "definition": {"dead-letter-exchange": "events4"}}
    yield "parameters", {"component": "operator_policy", "name": "cap", "value": policy | {"definition": {"max-length": 100_000}}}
    yield "parameters", {"component": "vhost-limits", "name": "limits", "value": {"max-queues": 500}}


def with_strangers(file):
    """Adds rarer objects. Fairlead has no counterpart for those in LEFT_OUT."""
    common = {"vhost": "team0", "durable": True, "auto_delete": False}
    file["users"].append(user("strong", "sha512"))
    file["queues"].append(common | {"name": "log", "arguments": {"x-queue-type": "stream"}})
    file["exchanges"].append(common | {"name": "recent", "type": "x-recent-history", "arguments": {}})
    file["bindings"] += [file["bindings"][0] | {"destination": "log"}, file["bindings"][0] | {"source": "recent"}]
    # An address without a host is the broker itself.
    shovel = {"src-uri": "amqp:///team0", "src-queue": "app1.job1", "dest-uri": "amqp:///team0", "dest-exchange": "events0"}
    file["parameters"].append({"vhost": "team0", "component": "shovel", "name": "up", "value": shovel})
    return file


LEFT_OUT = [
    "binding 'recent' to 'app0.job0' in virtual host 'team0'",
    "exchange 'recent' of type x-recent-history in virtual host 'team0'",
]


def missing(file, export):
    """The objects of a file that an export lacks."""
    sections = [section for section in file if section not in ("rabbit_version", "vhosts")]
    return [one for section in sections for one in file[section] if one not in export[section]]
