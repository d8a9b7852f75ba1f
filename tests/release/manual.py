"""The commands of the manual, for tests that run them as a reader would."""

import re

from support import ROOT


def commands(page: str, heading: str) -> str:
    """The shell blocks between a heading of `docs/PAGE` and the next heading."""
    text = (ROOT / "docs" / page).read_text()
    section = re.search(rf"^##+ {re.escape(heading)}\n(.*?)(?=^##|\Z)", text, re.M | re.S)
    assert section, f"{page} has no heading {heading!r}"
    blocks = re.findall(r"^```sh\n(.*?)^```$", section[1], re.M | re.S)
    assert blocks, f"the section {heading!r} of {page} has no commands"
    return "".join(blocks)
