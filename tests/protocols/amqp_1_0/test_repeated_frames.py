"""The broker reuses its work for similar frames, which must not hide a difference between them."""

from proton import Message

from protocols.amqp_1_0.raw import Code, composite, encode, frame


def test_frames_of_one_size_keep_their_own_links_properties_and_bodies(raw, peer, make_queue, name):
    queues, client = {handle: make_queue(f"{name}-{handle}") for handle in (1, 2)}, raw().open()
    for handle, queue in queues.items():
        client.sender(handle, queue)
    sent = [(1 + number // 7 % 2, 1 + number // 11 % 2, "ab"[number // 5 % 2], b"%03d" % number) for number in range(200)]
    frames = [
        frame(encode(composite(Code.TRANSFER, handle, number - 100, body, 0)) + Message(body, priority=priority, subject=subject).encode())
        for number, (handle, priority, subject, body) in enumerate(sent)
    ]
    client.socket.sendall(b"".join(frames))
    client.send(Code.CLOSE)
    assert client.expect(Code.CLOSE) == []
    for handle, queue in queues.items():
        messages = [received.message for received in peer.receiver(queue).drain()]
        assert [(handle, it.priority, it.subject, it.body) for it in messages] == [it for it in sent if it[0] == handle]
