"""Just enough of RabbitMQ's stream protocol to publish a compressed batch."""

import gzip
import socket
import struct

from support.waiting import TIMEOUT

DECLARE_PUBLISHER, PUBLISH, CONFIRM, PEER_PROPERTIES, SASL_HANDSHAKE, SASL_AUTHENTICATE, TUNE, OPEN = 1, 2, 3, 17, 18, 19, 20, 21
GZIP_BATCH = 0x90
# An AMQP 1.0 message with one byte of data.
MESSAGE = b"\x00\x53\x75\xa0\x01x"


def sized(data, width=2):
    return len(data).to_bytes(width, "big") + data


def publish_compressed(port, stream, count):
    with socket.create_connection(("127.0.0.1", port), TIMEOUT) as connection, connection.makefile("rb") as reader:

        def send(key, body):
            connection.sendall(sized(struct.pack(">HH", key, 1) + body, 4))

        def read():
            return reader.read(int.from_bytes(reader.read(4), "big"))

        def call(key, body):
            send(key, bytes(4) + body)
            assert read()[8:10] == b"\0\1"

        call(PEER_PROPERTIES, bytes(4))
        call(SASL_HANDSHAKE, b"")
        call(SASL_AUTHENTICATE, sized(b"PLAIN") + sized(b"\0guest\0guest", 4))
        send(TUNE, read()[4:])
        call(OPEN, sized(b"/"))
        call(DECLARE_PUBLISHER, b"\1" + sized(b"") + sized(stream.encode()))
        batch = sized(MESSAGE, 4) * count
        send(PUBLISH, struct.pack(">BIQBHI", 1, 1, 1, GZIP_BATCH, count, len(batch)) + sized(gzip.compress(batch), 4))
        assert read()[1] == CONFIRM
