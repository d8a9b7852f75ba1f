"""Changes of the metadata that two nodes make at the same moment have the result of one order."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pika


def test_a_binding_is_refused_or_keeps_its_auto_delete_exchange(pair):
    first, second = (node.channel() for node in pair)
    first.queue_declare("qa")
    second.queue_declare("qb")
    both = threading.Barrier(2)

    def attempt(action, *arguments):
        both.wait()
        try:
            action(*arguments)
        except pika.exceptions.ChannelClosedByBroker as refusal:
            return refusal.reply_code
        return None

    with ThreadPoolExecutor(2) as pool:
        for name in (f"x{number}" for number in range(40)):
            first.exchange_declare(name, "fanout", auto_delete=True)
            first.queue_bind("qa", name)
            unbind, bind = pool.submit(attempt, first.queue_unbind, "qa", name), pool.submit(attempt, second.queue_bind, "qb", name)
            assert unbind.result() is None and bind.result() in (None, 404)
            assert pair[0].api.request("GET", f"exchanges/%2F/{name}")[0] == (bind.result() or 200)
            second = second if second.is_open else second.connection.channel()
