"""Steps that the tests of job queues share."""

from support.delays import send


def arguments(**settings):
    """The keyword `max_length` is the argument `x-max-length`."""
    return {f"x-{name.replace('_', '-')}": value for name, value in settings.items()}


def declare(node, name="q", **settings):
    """Declares a durable queue, and returns a channel with confirms."""
    channel = node.channel()
    channel.queue_declare(name, durable=True, arguments=arguments(**settings))
    return channel


def submit(channel, jobs, queue="q", **properties):
    """Publishes these words. Each is its own message id, and its first letter is its tenant."""
    for job in jobs.split():
        send(channel, queue, job, headers={"tenant": job[0]}, message_id=job, **properties)


def take_all(channel, queue="q"):
    """The bodies of all ready messages, as words."""
    return " ".join(body.decode() for body in iter(lambda: channel.basic_get(queue, auto_ack=True)[2], None))
