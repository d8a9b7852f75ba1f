"""Celery: `celery_tasks.py work` is a worker, and `celery_tasks.py publish` sends it tasks."""

import os
import sys
import time

from celery import Celery

app = Celery("tasks", broker=f"amqp://guest:guest@{os.environ['BROKER']}//")
# Celery does not wait for confirms by default.
app.conf.broker_transport_options = {"confirm_publish": True}


@app.task
def receive(body):
    time.sleep(max(0, body / 1000 + 1 - time.time()))
    # The worker redirects `print` to its log.
    os.write(1, f"received {body}\n".encode())


def send_tasks():
    while True:
        body = int(time.time() * 1000)
        try:
            receive.delay(body)
            os.write(1, f"confirmed {body}\n".encode())
        except Exception as error:
            print(f"not confirmed: {error!r}")
        time.sleep(0.05)


if sys.argv[1] == "work":
    app.worker_main(["worker"])
else:
    send_tasks()
