"""Runs the commands of a manual page. test_manual.py describes the conventions that the pages follow."""
import os
import re
import signal
import subprocess
import sys
from pathlib import Path

from support import ROOT
from support.node import Node, binary
from support.waiting import TIMEOUT

QUICKSTART = "docs/quickstart.md"
BLOCK = re.compile(r"^```(\w*)\n(.*?)^```\n", re.M | re.S)
STARTS_BROKER = re.compile(r"fairlead( --data-dir \S+)?")
CARGO_RUN = re.compile(r"^cargo run --release( --quiet --(?= )|$)")
# The default address, as part of a URL or as two Python arguments. The group is the text between host and port.
DEFAULT_ADDRESS = re.compile(r'localhost(:|", |", port=)5672')


def read(path):
    return (ROOT / path).read_text()


def local_part(page):
    """The page without its section for Kubernetes, which kubernetes/test_walkthrough.py runs."""
    return re.sub(r"^## On Kubernetes\n.*?(?=^## )", "", read(page), flags=re.M | re.S)


def check_cargo_install():
    assert '[[bin]]\nname = "fairlead"\n' in read("src/broker/Cargo.toml")
    assert (ROOT / "Cargo.lock").is_file()
    version = re.search(r'^rust-version = "(.+)"', read("Cargo.toml"), re.M)[1]
    assert all(f"Rust {version} or later" in read(page) for page in ("README.md", QUICKSTART))


def check_cargo_run():
    assert 'default-members = ["src/broker"]' in read("Cargo.toml")
    assert read("src/broker/Cargo.toml").count("[[bin]]") == 1
    check_cargo_install()


def check_cargo_xtask_test():
    # This is the command that runs this test, so it cannot be executed here.
    assert re.search(r"^xtask = ", read(".cargo/config.toml"), re.M)
    assert "cargo xtask test" in read(".ci/run")


def check_pip_install(*packages):
    pinned = read("tests/requirements.txt").splitlines()
    assert set(packages) <= {*pinned, *(line.partition("==")[0] for line in pinned)}


CHECKED = {
    "cargo install --locked --path src/broker": check_cargo_install,
    "cargo xtask test": check_cargo_xtask_test,
    "python3 -m pip install pika==1.5.2": lambda: check_pip_install("pika==1.5.2"),
    "python3 -m pip install paho-mqtt stomp.py": lambda: check_pip_install("paho-mqtt", "stomp.py"),
}


class Reader(Node):
    """A broker that is started by a page's own command, and the shell in which the page's other commands run."""

    def __init__(self, folder):
        super().__init__(folder)
        self.start_command = None
        # The `export` commands so far. Each command runs in a new shell, which repeats them.
        self.exports = []
        (self.folder / "bin").mkdir()
        (self.folder / "bin/fairlead").symlink_to(binary())
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("FAIRLEAD_")}
        self.environment["PATH"] = os.pathsep.join([str(self.folder / "bin"), str(Path(sys.executable).parent), os.environ["PATH"]])

    def spawn(self):
        self.lives += 1
        environment = {**self.environment, "FAIRLEAD_AMQP": self.amqp, "FAIRLEAD_HTTP": "127.0.0.1:0"}
        self.launch(["sh", "-c", f"exec {self.start_command}"], cwd=self.folder, env=environment)

    def press_ctrl_c(self):
        self.process.send_signal(signal.SIGINT)
        assert self.ended() == 0

    def redirect(self, text):
        """Replaces the default AMQP address with this broker's. Fails if the text could still reach another broker."""
        assert self.process is not None, f"no broker is running for: {text}"
        assert not re.search(r"localhost|127\.0\.0\.1|5672", DEFAULT_ADDRESS.sub("", text)), f"write localhost:5672 in: {text}"
        return DEFAULT_ADDRESS.sub(lambda found: f"127.0.0.1{found[1]}{self.port}", text)

    def save(self, program):
        name = re.match(r"# (\w+\.py)\n", program)
        assert name and DEFAULT_ADDRESS.search(program), "a program must name its file and the broker's address"
        (self.folder / name[1]).write_text(self.redirect(program))

    def run(self, command):
        """Runs one command and returns its standard output."""
        if CARGO_RUN.match(command):
            check_cargo_run()
            command = CARGO_RUN.sub("fairlead", command)
        if command in CHECKED:
            CHECKED[command]()
        elif STARTS_BROKER.fullmatch(command):
            if self.process is not None:
                self.press_ctrl_c()
            self.start_command = command
            self.start()
        elif command.startswith("export "):
            self.exports.append(command)
        else:
            assert re.match(r"(echo .* \| )?fairlead \w|python3 \w+\.py$", command), f"the test does not know how to run: {command}"
            script = self.redirect("\n".join([*self.exports, command]))
            # Neither variable has a login, so the page must provide one.
            environment = {**self.environment, "FAIRLEAD_URL": self.http, "FAIRLEAD_BROKER": f"127.0.0.1:{self.port}"}
            done = subprocess.run(
                ["sh", "-ec", script], cwd=self.folder, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=TIMEOUT
            )
            assert done.returncode == 0, f"{command}\n{done.stderr}"
            return done.stdout
        return ""


def commands(block):
    """The commands of a `sh` block, with continued and indented lines joined."""
    return block.replace("\\\n", "").replace("\n ", " ").splitlines()


def follow(reader, page):
    """Runs the page's blocks, and returns the number of outputs that it has compared."""
    output, compared = None, 0
    for language, block in BLOCK.findall(local_part(page)):
        if language == "sh":
            output = "".join(reader.run(command) for command in commands(block))
        elif language == "python":
            reader.save(block)
            output = None
        else:
            assert language == "text", f"the test does not know what to do with a block of type {language!r}"
            assert output == block
            output, compared = None, compared + 1
    return compared
