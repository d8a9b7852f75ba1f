"""Who may create which bridge, and where its password may appear."""

import json
import signal
import socket
import urllib.request

import pytest

from operations.bridges.parts import MARKER
from support.waiting import until

LOCAL = {"queue": "q", "declare": True}


@pytest.fixture
def mock():
    """A port on loopback that nobody may connect to."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield server.getsockname()[1]
        server.setblocking(False)
        with pytest.raises(BlockingIOError):
            server.accept()


def pull(remote):
    return {"from": {"remote": remote, **LOCAL}, "to": LOCAL}


def shovel(uri):
    return {"src-uri": uri, "src-queue": "in", "dest-uri": "amqp://", "dest-queue": "q"}


def test_a_policymaker_reaches_only_listed_hosts(broker, there, mock):
    here = broker(bridges={"allowed_hosts": [f"127.0.0.1:{there.port}"], "remotes": {"there": there.remote()}})
    maker = here.api.add_user("maker", "policymaker")
    for client in [maker, here.api]:
        assert "allowed_hosts" in client.refused(400, "PUT", "bridges/%2F/b", **pull(here.remote(mock)))
    assert "only administrators" in maker.refused(400, "PUT", "bridges/%2F/b", **pull("there"))
    maker.put("bridges/%2F/b", **pull(there.remote()))
    assert here.wait("b", state="running")["owner"] == "maker"
    here.set({})
    here.process.send_signal(signal.SIGHUP)
    here.wait("b", state="retrying", error="allowed_hosts")
    assert "allowed_hosts" in maker.refused(400, "PUT", "parameters/federation-upstream/%2F/u", value={"uri": here.url(port=mock)})


@pytest.mark.parametrize("tags", ["management", "monitoring"])
def test_other_users_may_only_read(here, tags):
    here.bridge("b", LOCAL, {"queue": "other", "declare": True})
    user = here.api.add_user("user", tags)
    assert [it["name"] for it in user.get("bridges")] == ["b"]
    for method, path in [("PUT", "bridges/%2F/c"), ("DELETE", "bridges/%2F/b"), ("POST", "bridges/%2F/b/pause"), ("PUT", "parameters/shovel/%2F/s")]:
        user.refused(403, method, path)
    here.api.delete("permissions/%2F/user")
    assert len(user.get("bridges")) == (tags == "monitoring")


def test_a_local_end_has_the_permissions_of_its_owner(here):
    maker = here.api.add_user("maker", "policymaker", read="^own", write="^(own|amq.default)", configure="^own")
    for queue in ["secret", "own.in", "own.out"]:
        here.declare(queue)
    here.send("secret", "private")
    maker.put("bridges/%2F/direct", **{"from": {"queue": "secret"}, "to": {"queue": "own.out"}})
    # A URL of the broker itself must not lend the rights of `guest`.
    maker.put("bridges/%2F/by-url", **{"from": {"remote": here.remote(), "queue": "secret"}, "to": {"queue": "own.out"}})
    maker.put("bridges/%2F/allowed", **{"from": {"queue": "own.in"}, "to": {"queue": "own.out"}})
    for name in ["direct", "by-url"]:
        here.wait(name, state="retrying", error="secret")
    here.wait("allowed", state="running")
    assert here.depth("secret") == 1
    here.api.put("users/maker", password="secret", tags="management")
    here.wait("allowed", state="retrying", error="neither an administrator nor a policymaker")
    until(lambda: here.queue("own.in")["consumers"] == 0, "the end of the consumer")


def test_files_must_be_in_the_configured_directory(broker, there, tmp_path):
    (tmp_path / "files").mkdir()
    for name in ["outside", "files/password"]:
        (tmp_path / name).write_text("\ufeffwrong\r\n")
    (tmp_path / "files/link").symlink_to(tmp_path / "outside")
    here, remote = broker(bridges={"files": tmp_path / "files"}), {"urls": [there.url("guest")]}
    for path in ["../outside", str(tmp_path / "outside"), "link"]:
        assert "bridges.files" in here.api.refused(400, "PUT", "bridges/%2F/b", **pull({**remote, "password_file": path}))
    here.api.put("bridges/%2F/b", **pull({**remote, "password_file": "password"}))
    here.wait("b", error="refused the login")
    (tmp_path / "files/password").write_text("\ufeffguest\r\n")
    here.wait("b", state="running")


def test_a_masked_password_is_kept_only_for_the_same_host(here, there, mock):
    shown = here.bridge("b", {"remote": there.remote(), **LOCAL}, LOCAL)["definition"]
    assert shown["from"]["remote"]["urls"] == [there.url("guest:****")]
    here.api.put("bridges/%2F/b", **shown, prefetch=5)
    here.wait("b", state="running")
    assert "masked" in here.api.refused(400, "PUT", "bridges/%2F/b", **pull({"urls": [there.url("guest:****", mock)]}))


def test_a_password_appears_nowhere(broker, there, tmp_path):
    (tmp_path / "key").write_text("k" * 32)
    there.api.put("users/mover", password=MARKER, tags="")
    there.api.put("permissions/%2F/mover", configure=".*", write=".*", read=".*")
    there.declare("q")
    good, bad = there.url(f"mover:{MARKER}"), there.url(f"nobody:{MARKER}")
    remotes = {"a": {"urls": [good]}, "b": {"urls": [there.url("nobody")], "password": MARKER}}
    settings = {"key_file": tmp_path / "key", "remotes": remotes, "routes": [{"name": f"file-{name}", **pull(name)} for name in remotes]}
    here = broker(bridges={"key_file": tmp_path / "key"}, logging={"level": "debug"})
    here.set({"bridges": settings, "logging": {"level": "debug"}})
    here.process.send_signal(signal.SIGHUP)
    here.api.put("bridges/%2F/good", **pull({"urls": [good]}))
    here.api.put("bridges/%2F/bad", **pull({"urls": [there.url("nobody")], "password": MARKER, "protocol": "0-10"}))
    here.api.put("parameters/shovel/%2F/shovel", value={"src-uri": [bad, good], "src-queue": "q", "dest-uri": "amqp://", "dest-queue": "q"})
    here.api.put("parameters/federation-upstream/%2F/up", value={"uri": bad})
    here.api.put("policies/%2F/p", pattern="^amq.topic$", definition={"federation-upstream": "up"})
    for name in ["good", "shovel", "file-a"]:
        here.wait(name, state="running")
    for name in ["bad", "file-b", "federation:up:exchange:amq.topic"]:
        here.wait(name, error="refused the login")
    wrong = [{"urls": good}, {"urls": [good + "?x=1"]}, {"urls": [good.replace("amqp", "ftp")]}, {"urls": [good], "password": [MARKER]}, good]
    seen = [here.api.refused(400, "PUT", "bridges/%2F/c", **pull(remote)) for remote in wrong]
    seen += [here.api.get(path) for path in ["bridges", "shovels", "federation-links", "parameters", "definitions", "configuration", "queues"]]
    with urllib.request.urlopen(f"{here.http}/metrics") as metrics:
        seen += [metrics.read().decode(), here.ctl("bridges", "list"), here.log(), there.log(), there.api.get("connections")]
    assert MARKER not in json.dumps(seen)
    assert MARKER in here.ctl("definitions", "export", "--secrets")
    until(lambda: "exported over HTTP with the passwords of bridges" in here.log(), "the audit line")
    here.restart(signal.SIGTERM)
    here.wait("good", state="running")
    assert not any(MARKER.encode() in path.read_bytes() for path in (here.folder / "data").rglob("*") if path.is_file())
    (tmp_path / "key").write_text("x" * 32)
    here.restart(signal.SIGTERM)
    here.wait("good", state="retrying", error="key_file")


def test_a_policymaker_cannot_keep_the_masked_password_of_another_user(broker, there):
    here = broker(bridges={"allowed_hosts": [f"127.0.0.1:{there.port}"]})
    maker = here.api.add_user("maker", "policymaker")
    bodies = {
        "bridges/%2F/url": lambda password: pull({"urls": [there.url(f"guest:{password}")]}),
        "bridges/%2F/field": lambda password: pull({"urls": [there.url("guest")], "password": password}),
        "parameters/shovel/%2F/s": lambda password: {"value": shovel(there.url(f"guest:{password}"))},
        "parameters/federation-upstream/%2F/u": lambda password: {"value": {"uri": there.url(f"guest:{password}")}},
    }
    for path, body in bodies.items():
        here.api.put(path, **body("guest"))
        assert "belongs to another user" in maker.refused(400, "PUT", path, **body("****"))
        maker.put(path, **body("guest"))
        maker.put(path, **body("****"))
        here.api.put(path, **body("****"))


def test_a_policymaker_cannot_redirect_the_upstream_of_another_user(here):
    maker, sets = here.api.add_user("maker", "policymaker"), "parameters/federation-upstream-set/%2F"
    here.api.put("vhosts/other")
    here.declare("mine")
    redirected = [{"upstream": "u", "queue": "secret"}]
    maker.put(f"{sets}/early", value=redirected)
    here.api.put("parameters/federation-upstream/%2F/u", value={"uri": "amqp:///other", "queue": "shared"})
    for key, value in [("queue", "secret"), ("queue", None), ("exchange", "secret"), ("trust-user-id", True)]:
        assert f"the key {key}" in maker.refused(400, "PUT", f"{sets}/late", value=[{"upstream": "u", key: value}])
    maker.put("parameters/federation-upstream/%2F/own", value={"uri": "amqp://"})
    maker.put(f"{sets}/late", value=[{"upstream": "u", "prefetch-count": 5}, {"upstream": "own", "queue": "any"}])
    maker.put("policies/%2F/p", pattern="^mine$", definition={"federation-upstream-set": "early"})
    here.wait("federation:u:queue:mine:secret", state="retrying", error="only the upstream's owner")
    here.api.add_user("admin", "administrator").put(f"{sets}/early", value=redirected)
    here.wait("federation:u:queue:mine:secret", state="idle")


def test_only_the_user_who_gave_a_password_reads_it_back(here):
    author, admin = (here.api.add_user(name, "administrator") for name in ["author", "admin"])
    maker, path = here.api.add_user("maker", "policymaker"), "parameters/shovel/%2F/s"
    value, masked = (shovel(here.url(f"mover:{password}")) for password in [MARKER, "****"])

    def readers():
        return [client for client in [author, admin, maker] if MARKER in json.dumps(client.get(path))]

    author.put(path, value=value)
    here.restart(signal.SIGKILL)
    assert [client.get(path)["value"] for client in [admin, maker, author]] == [masked, masked, value]
    (line,) = until(lambda: [it for it in here.log().splitlines() if "shovel read with its passwords" in it], "the audit line")
    assert all(field in line for field in ['audit="change"', 'user="author"', 'name="s"'])
    assert MARKER not in json.dumps([author.get("parameters/shovel/%2F"), author.get("bridges/%2F/s"), here.log()])
    # Taking the shovel over must not reveal its password, even together with a password of the new owner.
    for update, expected in [(masked, [author]), ({**masked, "dest-uri": here.url()}, []), (masked, []), (value, [admin])]:
        admin.put(path, value=update)
        assert readers() == expected
