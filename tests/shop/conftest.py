"""Makes Proton importable. It is compiled when it is installed, so it stays out of the environment of the core tier."""

import os
import sys

if "PROTON" in os.environ:
    sys.path.append(os.environ["PROTON"])
