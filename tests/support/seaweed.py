"""SeaweedFS as an S3-compatible server with one set of static credentials."""

import json
import os
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path

from support import provided
from support.waiting import TIMEOUT, until

ACCESS_KEY, SECRET_KEY = "backup-writer", "s3cret-0f-the-writer"
# A bucket with this name needs no credentials. It serves mocks that check credentials which SeaweedFS does not know.
OPEN_BUCKET = "open"
SERVICES = ("master", "volume", "filer", "s3")
# The number of ports that a server needs: one for HTTP and one for gRPC per service.
PORT_COUNT = 2 * len(SERVICES)


class Seaweed:
    """A `with` statement starts the server, and deletes it with its data at the end.

    It listens only on `address`, and uses `PORT_COUNT` of `ports`. `wrapper` is a command that executes its arguments
    in place, such as `ip netns exec NAME`. Only the S3 port needs credentials.
    """

    def __init__(self, folder: Path, ports: Sequence[int], address: str = "127.0.0.1", wrapper: Sequence[str] = ()) -> None:
        self.folder, self.address, self.wrapper = folder, address, list(wrapper)
        self.http, self.grpc = dict(zip(SERVICES, ports)), dict(zip(SERVICES, ports[len(SERVICES) :]))
        self.endpoint = f"http://{address}:{self.http['s3']}"
        self.process: subprocess.Popen | None = None

    def __enter__(self) -> "Seaweed":
        try:
            self.start()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        if self.process and self.process.poll() is None:
            # SeaweedFS creates a Unix socket for each gRPC port in a directory that cannot be configured.
            names = tuple(f"/seaweedfs-{name}-grpc-{port}.sock" for name, port in self.grpc.items())
            sockets = {word for word in Path(f"/proc/{self.process.pid}/net/unix").read_text().split() if word.endswith(names)}
            self.process.kill()
            self.process.wait()
            for path in sockets:
                Path(path).unlink(missing_ok=True)
        shutil.rmtree(self.folder, ignore_errors=True)

    def start(self) -> None:
        self.folder.mkdir(parents=True, exist_ok=True)
        keys = [{"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}]
        identity = {"name": "writer", "credentials": keys, "actions": ["Read", "Write", "List"]}
        anonymous = {"name": "anonymous", "actions": [f"{action}:{OPEN_BUCKET}" for action in identity["actions"]]}
        (self.folder / "s3.json").write_text(json.dumps({"identities": [identity, anonymous]}))
        options = ["-dir=.", f"-ip={self.address}", f"-ip.bind={self.address}", "-master.telemetry=false"]
        options += ["-filer", "-s3", "-s3.config=s3.json", "-s3.iam=false", "-s3.port.iceberg=0"]
        options += ["-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock", "-master.electionTimeout=1s"]
        options += ["-master.volumeSizeLimitMB=1024", "-volume.max=100", "-volume.minFreeSpace=100MiB"]
        options += [f"-{name}.port={port}" for name, port in self.http.items()]
        options += [f"-{name}.port.grpc={port}" for name, port in self.grpc.items()]
        log = self.folder / "log"
        with log.open("wb") as output:
            self.process = subprocess.Popen(self._weed("server", *options), stdin=subprocess.DEVNULL, stdout=output, stderr=output, **self._place())

        def is_listening() -> bool:
            assert self.process.poll() is None, log.read_text()
            return "Start Seaweed S3 API Server" in log.read_text()

        until(is_listening, "SeaweedFS has started", deadline=3 * TIMEOUT, pause=0.1)

    def _weed(self, *arguments: str) -> list[str]:
        return [*self.wrapper, provided("SEAWEED"), *arguments]

    def _place(self) -> dict:
        # SeaweedFS would read AWS variables and proxies from the environment, and settings from the home directory.
        return {"cwd": self.folder, "env": {"PATH": os.environ["PATH"], "HOME": str(self.folder)}}

    def shell(self, command: str) -> str:
        """Runs a command of `weed shell`."""
        master, filer = (f"-{name}={self.address}:{self.http[name]}.{self.grpc[name]}" for name in ("master", "filer"))
        ended = subprocess.run(self._weed("shell", master, filer), input=command, capture_output=True, text=True, timeout=TIMEOUT, **self._place())
        assert ended.returncode == 0, ended.stderr
        return ended.stdout

    def create_bucket(self, name: str) -> None:
        output = self.shell(f"s3.bucket.create -name {name}")
        assert "created bucket" in output, output

    def variables(self) -> dict[str, str]:
        """The environment with which `fairlead backup` uses this server."""
        keys = {"AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY}
        return {"AWS_ENDPOINT_URL": self.endpoint, "AWS_ALLOW_HTTP": "true", **keys}
