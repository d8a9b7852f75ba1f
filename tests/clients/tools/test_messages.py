"""`fairlead spout` and `drain` print what Qpid's Python client prints, and each reads what the other has sent; `send` and
`receive` beside them."""

import pytest

CASES = {
    "text": ["hello"],
    "none": ["-"],
    "quotes": ["it's"],
    "both quotes": ["it's \"it\"\t\\"],
    "properties": ["text", "a=1", "b", "c=d=e", "name=1", "type=2", "durable=3", "sn=4", "ts=5", "x-match=6"],
    "own id": ["text", "spout-id=mine"],
}


def spout(ours, address, content, *properties):
    """`fairlead spout` for the same message as `messages.py send`."""
    options = [option for given in properties for option in ("-P", given)]
    words = [] if content == "-" else [content]
    return ours("spout", "-I", "ID", *options, address, *words)


@pytest.mark.parametrize("case", CASES)
def test_spout_and_drain_print_what_qpid_messaging_prints(case, ours, messages):
    address = "q; {create: always}"
    printed = spout(ours, address, *CASES[case])
    content, *properties = CASES[case]
    assert printed == messages("send", address, "ID", content, *properties)
    browsed = ours("drain", "q; {mode: browse}")
    assert browsed == messages("browse", "q")
    assert len(browsed) == 2 and browsed[0] == browsed[1]
    assert ours("drain", "-c", "1", "q") == browsed[:1]
    assert messages("fetch", "q") == browsed[1:]
    assert ours("drain", "q") == []


def test_what_a_message_has_beside_its_text(ours, messages):
    ours("send", "q; {create: always}", "--durable", "yes", "--priority", "4", "--ttl", "60000")
    options = ["--correlation-id", "c", "--reply-to", "amq.topic/k; {node: {type: topic}}", "-P", "qpid.subject=s"]
    ours("send", "q", "--sequence", "no", "--timestamp", "no", "-M", "a=1", "-M", "b", *options)
    ours("spout", "-I", "ID", "-d", "-S", "sub", "-M", "k=v", "q", "word")
    browsed = ours("drain", "q; {mode: browse}")
    theirs = messages("browse", "q")
    # What remains of a time to live is another each time.
    assert [line.split("ttl=")[0] for line in browsed] == [line.split("ttl=")[0] for line in theirs]
    assert "ttl=" in browsed[0] and "durable=True" in browsed[0]
    assert browsed[1:] == theirs[1:]
    reply_to = "reply_to=u'amq.topic/k; {node: {type: topic}}', correlation_id='c'"
    assert reply_to in browsed[1] and "content={u'a': u'1', u'b': None}" in browsed[1]
    assert "durable=True" in browsed[2] and "subject=u'sub'" in browsed[2]


def test_a_topic_has_a_queue_for_each_receiver(ours, tool, messages):
    address = "amq.topic/usa.news; {link: {name: news, x-declare: {auto-delete: false, exclusive: false}}}"
    assert ours("drain", address) == []
    spout(ours, "amq.topic/usa.news", "heard")
    spout(ours, "amq.topic/usa.weather", "not heard")
    assert messages("send", "amq.topic/usa.news", "ID", "heard too") != []
    assert ours("drain", "-p", "%(C)s", "news") == ["heard", "heard too"]


def test_send_numbers_and_receive_prints(ours, tool):
    groups = ["--group-key", "g", "--group-size", "100"]
    ours("send", "q; {create: always}", "-m", "250", "--content", "hi", "-P", "color=red", *groups)
    printed = ours("receive", "q", "-m", "1", "--print-headers", "yes", "--print-content", "no")
    assert printed[0].startswith("Properties: {color:red, g:GROUP-0, sn:1, ts:")
    gap = "fairlead receive: gap in sequence numbers 0-2\n"
    assert tool("receive", "q", "--verify-sequence") == (1, "", gap)
    assert ours("receive", "q", "--messages", "0", "--capacity", "7") == ["hi"] * 249
    assert ours("receive", "q", "--timeout", "0.01") == []


def test_lines_of_standard_input_and_the_end_of_a_stream(ours):
    lines = ["1 GOOG 616.47", "2 RHT 42.46", "", "4 CSCO 23.29"]
    ours("send", "q; {create: always}", "--content-stdin", "--send-eos", "1", given="\n".join(lines) + "\n")
    ours("send", "q", "--content", "behind the end")
    assert ours("receive", "q", "--forever") == lines
    assert ours("receive", "q") == ["behind the end"]


def test_transactions_are_committed_and_rolled_back(ours):
    ours("send", "q; {create: always}", "-m", "6", "--content", "x", "--tx", "2", "--rollback-frequency", "2")
    assert ours("receive", "q", "--tx", "3", "--rollback-frequency", "2") == ["x"] * 4
    # The last, which was rolled back, is there again.
    assert ours("receive", "q", "--tx", "10") == ["x"]


def test_an_answer_goes_where_a_message_says(ours):
    ours("send", "q; {create: always}", "--content", "again", "--reply-to", "back")
    ours("drain", "back; {create: always}")
    assert ours("receive", "q") == ["again"]
    assert ours("receive", "back") == ["again"]


FAULTS = [
    (["drain", "nosuch"], 1, "no such queue: nosuch; add the option {create: always} to the address to create it"),
    (["spout", "q; {create: maybe}"], 2, "error in options: create: `maybe` is not one of always, sender, receiver, never"),
    (["drain", "-p", "%(X)s", "q"], 2, "format `%(X)s`: expected (M)s, (P)s, (C)s or % after a %, not `(X)s`"),
    (["receive", "amq.topic; {assert: always, node: {type: queue}}"], 1, "amq.topic: expected queue, got topic"),
    (["config", "del", "queue", "nosuch"], 1, "the broker refused queue.delete: not-found (404): no queue 'nosuch'"),
    (
        ["config", "bind", "amq.match", "q", "k", "some"],
        2,
        "`some` is neither all nor any; a headers exchange expects all or any, followed by NAME=VALUE",
    ),
]


@pytest.mark.parametrize(("arguments", "code", "said"), FAULTS)
def test_faults_are_named(arguments, code, said, tool):
    name, *rest = arguments
    assert tool(name, *rest) == (code, "", f"fairlead {name}: {said}\n")


def test_a_broker_that_is_not_there_is_named(bare):
    code, out, error = bare("drain", "-b", "127.0.0.1:1", "q")
    assert (code, out) == (1, "") and "cannot connect to 127.0.0.1:1: Connection refused" in error
    assert bare("drain", "-b", "u/p@:1", "q")[0] == 2


def test_the_port_of_http_is_told_from_that_of_amqp(bare, node):
    _, _, error = bare("drain", "-b", node.http.removeprefix("http://"), "q")
    assert "does not speak AMQP 0-10; it offers HTTP" in error


def test_a_full_queue_is_told(tool, ours):
    ours("config", "add", "queue", "small", "--max-queue-count", "2")
    code, _, error = tool("send", "small", "-m", "3")
    assert code == 1
    assert error.startswith("fairlead send: the broker refused message.transfer: resource-limit-exceeded (506): ")
