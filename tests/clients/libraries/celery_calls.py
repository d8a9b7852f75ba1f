"""Celery: tasks, and their results by its backend `rpc`."""

import sys

from celery import Celery

ROLE, URL = sys.argv[1:3]
# More than a worker of one process takes at first: it has to ask for more, since these wait for their time.
DELAYED = 10

app = Celery("calls", broker=URL, backend="rpc://")


@app.task
def greet(name):
    return f"hello {name}"


if ROLE == "serve":
    app.worker_main(["worker", "--concurrency=1"])
else:
    for _ in range(DELAYED):
        greet.apply_async(["nobody"], countdown=3600)
    print(greet.delay(sys.argv[3]).get(timeout=60))
