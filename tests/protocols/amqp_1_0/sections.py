"""Encodes single message sections, for messages that `proton.Message` cannot express."""

from proton import Data, Described, symbol, ulong

HEADER, DELIVERY_ANNOTATIONS, ANNOTATIONS, PROPERTIES, APPLICATION, DATA, SEQUENCE, VALUE, FOOTER = range(0x70, 0x79)


def section(descriptor, value):
    data = Data()
    data.put_object(Described(symbol(descriptor) if isinstance(descriptor, str) else ulong(descriptor), value))
    return bytes(data.encode())
