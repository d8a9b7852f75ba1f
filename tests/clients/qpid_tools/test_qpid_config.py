"""What qpid-config adds, binds and deletes is there, as it lists it, and what cannot be is said."""

import pika


def lines(output):
    """What was printed, without the tool's own queue, which it hears its answers by."""
    printed = [line.rstrip() for line in output.splitlines()]
    own = [at for at, line in enumerate(printed) if line.endswith(":0.0'") and line.startswith("Queue")]
    for at in reversed(own):
        following = (end for end in range(at + 1, len(printed)) if not printed[end].startswith("    "))
        del printed[at : next(following, len(printed))]
    return [line for line in printed if ":0.0" not in line]


def test_the_guide_walks_through(config):
    assert config("add", "queue", "direct") == ""
    assert config("bind", "amq.direct", "direct", "direct") == ""
    listed = lines(config("-r", "exchanges"))
    at = listed.index("Exchange 'amq.direct' (direct)")
    assert listed[at + 1] == "    bind [direct] => direct"
    at = listed.index("Exchange '' (direct)")
    assert listed[at + 1] == "    bind [direct] => direct"
    assert lines(config("-r", "queues")) == [
        "Queue 'direct'",
        "    bind [direct] => ''",
        "    bind [direct] => amq.direct",
    ]
    assert config("unbind", "amq.direct", "direct", "direct") == ""
    assert lines(config("-r", "queues")) == ["Queue 'direct'", "    bind [direct] => ''"]
    assert config("del", "queue", "direct") == ""
    assert lines(config("-r", "queues")) == []


def test_options_of_queues_are_kept_and_shown(config):
    config("add", "queue", "q", "--durable", "--max-queue-count", "7", "--max-queue-size", "1000")
    config("add", "exchange", "fanout", "left", "--durable")
    config(
        "add", "queue", "r", "--limit-policy", "ring", "--max-queue-count", "3", "--alternate-exchange", "left"
    )
    config("add", "queue", "s", "--argument", "x-mine=text")
    shown = {line.split()[0]: line.split()[1:] for line in lines(config("queues"))[2:]}
    assert shown["q"] == ["--durable", "--max-queue-size=1000", "--max-queue-count=7"]
    assert shown["r"] == ["--max-queue-count=3", "--limit-policy=ring", "--alternate-exchange=left"]
    assert shown["s"] == ["--argument", "x-mine=text"]


def test_exchanges_are_listed_with_those_of_the_broker(config):
    config("add", "exchange", "topic", "news", "--durable")
    listed = lines(config("exchanges"))
    for kind, name in [
        ("direct", "amq.direct"),
        ("fanout", "amq.fanout"),
        ("headers", "amq.match"),
        ("topic", "amq.topic"),
        ("direct", "qmf.default.direct"),
        ("topic", "qmf.default.topic"),
        ("topic", "qpid.management"),
        ("topic", "news"),
    ]:
        assert [kind, name, "--durable"] in [line.split() for line in listed]
    config("add", "queue", "q")
    config("bind", "amq.match", "q", "k", "all", "a=1")
    assert "    bind [k] => q {u'a': u'1', u'x-match': u'all'}" in lines(config("-r", "exchanges"))
    config("del", "exchange", "news")
    assert "news" not in config("exchanges")


def test_an_exchange_numbers_its_messages_and_gives_the_last_one_to_new_bindings(node, config):
    config("add", "exchange", "topic", "news", "--durable", "--sequence", "--ive")
    for last in ["2", "1"]:
        assert ["topic", "news", "--durable", "--sequence", "--ive"] in [
            line.split() for line in lines(config("exchanges"))
        ]
        channel = node.channel()
        for number in range(1, int(last) + 1):
            channel.basic_publish("news", "usa", f"{number}".encode())
        config("add", "queue", "late")
        config("bind", "news", "late", "#")
        _, properties, body = channel.basic_get("late", auto_ack=True)
        assert (body.decode(), properties.headers) == (last, {"qpid.msg_sequence": int(last)})
        assert channel.basic_get("late", auto_ack=True)[0] is None
        config("del", "queue", "late")
        # What it is outlives the broker, what it remembers does not.
        node.restart(9)


def test_a_queue_tells_that_a_message_was_there_and_takes_none_that_came_an_excluded_way(node, config):
    traced = ["--argument", "qpid.trace.id=here", "--argument", "qpid.trace.exclude=there,beyond"]
    config("add", "queue", "q", *traced)
    channel = node.channel()
    for way in [None, "there", "elsewhere", "elsewhere,beyond"]:
        headers = {"x-qpid.trace": way} if way else {}
        channel.basic_publish("", "q", b"", pika.BasicProperties(headers=headers))
    traces = []
    while (got := channel.basic_get("q", auto_ack=True))[0]:
        traces.append(got[1].headers)
    assert traces == [{"x-qpid.trace": "here"}, {"x-qpid.trace": "elsewhere,here"}]


def test_what_cannot_be_is_refused_in_words(config):
    config("add", "queue", "q")
    for arguments, word in [
        (("add", "queue", "q"), "object already exists: q"),
        (("add", "exchange", "topic", "amq.mine"), "are reserved"),
        (("add", "exchange", "none", "e"), "unknown exchange type 'none'"),
        (("add", "queue", "w", "--argument", "qpid.max_count=many"), 'qpid.max_count is the string "many"'),
        (("del", "exchange", "amq.topic"), "amq.topic"),
        (("del", "queue", "none"), "none"),
        (("bind", "none", "q"), "none"),
        (("bind", "amq.topic", "none"), "none"),
    ]:
        assert word in config(*arguments, code=1), arguments


def test_a_queue_with_messages_goes_only_by_force(node, config):
    config("add", "queue", "q")
    channel = node.channel()
    channel.basic_publish("", "q", b"kept")
    assert "not empty" in config("del", "queue", "q", code=1)
    config("del", "queue", "q", "--force")
    assert lines(config("-r", "queues")) == []


def test_what_is_durable_is_there_behind_a_restart(node, config):
    config("add", "queue", "q", "--durable")
    config("add", "exchange", "direct", "e", "--durable")
    config("bind", "e", "q", "k")
    node.restart(9)
    assert "    bind [k] => e" in lines(config("-r", "queues"))
