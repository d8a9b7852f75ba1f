"""The files that `cargo xtask dist` has written."""

import platform
import re
from pathlib import Path

from support import ROOT, provided

VERSION = re.search(r'^version = "(.*)"$', (ROOT / "Cargo.toml").read_text(), re.M)[1]
PROGRAMS = ["fairlead", "fairlead-operator"]


def directory() -> Path:
    return Path(provided("FAIRLEAD_DIST"))


def archive() -> Path:
    return directory() / f"fairlead-{VERSION}-linux-{platform.machine()}.tar.gz"


def debian_package() -> Path:
    (package,) = directory().glob(f"fairlead_{VERSION}_*.deb")
    return package


def image(program: str) -> Path:
    return directory() / f"{program}-{VERSION}-image-{platform.machine()}.tar"


def chart(name: str) -> Path:
    return directory() / f"{name}-{VERSION}.tgz"


def bill_of_materials(program: str) -> Path:
    return directory() / f"{program}-{VERSION}.cdx.json"
