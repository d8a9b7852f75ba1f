"""nameko: remote calls of a service."""

import sys

from nameko.rpc import rpc


class Calls:
    name = "calls"

    @rpc
    def greet(self, name):
        return f"hello {name}"


if __name__ == "__main__":
    role, url = sys.argv[1:3]
    if role == "serve":
        # This is what `nameko run` does. The command itself needs pkg_resources, which setuptools has removed.
        import eventlet

        eventlet.monkey_patch()
        from nameko.cli.run import run

        run([Calls], {"AMQP_URI": url})
    else:
        from nameko.standalone.rpc import ClusterRpcProxy

        with ClusterRpcProxy({"AMQP_URI": url}, timeout=60) as services:
            print(services.calls.greet(sys.argv[3]))
