"""Runs `fairlead ctl bridges migrate`, and reads its comparison of the two brokers."""
import json

from operations.bridges.parts import Fairlead


def api_of(node, login="guest:guest"):
    return "--old-api", node.http.replace("//", f"//{login}@")


def migrate(here, *arguments, code=0):
    return Fairlead.ctl(here, "bridges", "migrate", *arguments, code=code)


def begin(here, there, *arguments, code=0):
    here.api.post("definitions", **there.api.get("definitions"))
    return migrate(here, "--from", there.url(), *arguments, code=code)


def accepting(*names):
    return [f"--accept={name}" for name in names]


def compared(here, old, *arguments, code=0):
    return json.loads(migrate(here, *arguments, *api_of(old), "--json", code=code).splitlines()[0])


def names(report):
    return sorted(it["name"] for it in report["differences"])


def counts(report, column):
    return {it["queue"]: it[column] for it in report["counts"]}
