"""What the cases publish."""


def pattern(length):
    """A body whose every part is different."""
    return bytes(byte for number in range(length // 8 + 1) for byte in number.to_bytes(8, "big"))[:length]
