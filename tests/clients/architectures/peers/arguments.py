"""What peers are told: one command line for those of both protocols. For Python 2.7 and 3.

    send TARGET           texts, "WRITER N" with N from 0, and END behind them if asked
    receive SOURCE        prints `ready`, then each text as it is settled, until so many END have come
    answer                prints `ready`, then answers requests from the queue `requests` until END
    ask                   asks so many times, with a reply queue of its own, and prints the answers
    send-file TARGET      so many bytes, in parts
    receive-file SOURCE   prints `ready`, then the SHA-256 of all parts

A TARGET is EXCHANGE/KEY, where "/KEY" is the queue KEY. A SOURCE is a queue's name, or EXCHANGE/KEY for a subscription with
a queue of its own; KEY may be a JSON object, the arguments of a binding to a headers exchange.
"""

import argparse
import hashlib
import sys

END = "END"
BLOCK = 1 << 20


def parse():
    """The command line."""
    parser = argparse.ArgumentParser()
    parser.add_argument("command", choices=["send", "receive", "answer", "ask", "send-file", "receive-file"])
    parser.add_argument("place", nargs="?")
    parser.add_argument("--writer", default="writer")
    parser.add_argument("--count", type=int, default=0, help="texts to send, questions to ask")
    parser.add_argument("--ends", type=int, default=1, help="END to send, or to wait for")
    parser.add_argument("--header", action="append", default=[], help="NAME=VALUE of each text sent")
    parser.add_argument("--transaction", type=int, default=0, help="texts of a transaction; 0 is none")
    parser.add_argument("--roll-back-first", action="store_true", help="the first transaction is rolled back, then repeated")
    parser.add_argument("--stop-in-transaction", action="store_true", help="hold the first texts, and wait to be killed")
    parser.add_argument("--bytes", type=int, default=0)
    parser.add_argument("--part", type=int, default=BLOCK)
    parser.add_argument("--parts", type=int, default=1)
    return parser.parse_args()


def say(text):
    """One line, at once."""
    sys.stdout.write(text + "\n")
    sys.stdout.flush()


def texts(options):
    """What a writer writes."""
    return ["%s %d" % (options.writer, number) for number in range(options.count)]


def block(number):
    """A MiB of a file, like no other."""
    seed = hashlib.sha256(str(number).encode()).digest()
    return seed * (BLOCK // len(seed))


def parts(options):
    """The file's parts, whole MiB each."""
    blocks_of_part = options.part // BLOCK
    for first in range(0, options.bytes // BLOCK, blocks_of_part):
        yield b"".join(block(number) for number in range(first, first + blocks_of_part))
