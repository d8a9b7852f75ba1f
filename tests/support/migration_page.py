"""The commands of the manual's migration guide and of its reference page."""

import re

from support import ROOT

STEPS = ["import", "bridge", "resume", "finish", "check", "abandon"]


def page_steps(old, new):
    """The shell blocks by name, with the addresses of these nodes. Each begins with the page's variables."""
    page = "".join((ROOT / "docs" / part / "migration.md").read_text() for part in ("operating", "reference"))
    addresses = {
        "localhost:15672": new.http.removeprefix("http://"),
        "old.example:15672": old.http.removeprefix("http://"),
        "old.example:5672": f"127.0.0.1:{old.port}",
    }
    for example, actual in addresses.items():
        page = page.replace(example, actual)
    variables, *blocks = re.findall(r"```sh\n(.*?)\n```", page, re.DOTALL)
    return {name: f"{variables}\n{block}" for name, block in zip(STEPS, blocks, strict=True)}
