"""Starts the image with Testcontainers, prints the broker's URL, and stops it when the input ends."""

import sys

from testcontainers.community.rabbitmq import RabbitMqContainer

with RabbitMqContainer(sys.argv[1]) as container:
    parameters = container.get_connection_params()
    login = parameters.credentials
    print(f"amqp://{login.username}:{login.password}@{parameters.host}:{parameters.port}", flush=True)
    sys.stdin.read()
