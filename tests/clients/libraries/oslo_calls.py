"""oslo.messaging, which OpenStack's services talk by: remote calls of a server."""

import sys

import oslo_messaging
from oslo_config import cfg


class Calls:
    def greet(self, context, name):
        return f"hello {name}"


role, url = sys.argv[1:3]
transport = oslo_messaging.get_rpc_transport(cfg.CONF, url=url.replace("amqp:", "rabbit:"))
if role == "serve":
    target = oslo_messaging.Target(topic="calls", server="one")
    server = oslo_messaging.get_rpc_server(transport, target, [Calls()])
    server.start()
    server.wait()
else:
    client = oslo_messaging.get_rpc_client(transport, oslo_messaging.Target(topic="calls"), timeout=60)
    print(client.call({}, "greet", name=sys.argv[3]))
