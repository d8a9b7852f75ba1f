"""The services that the broker asks: one with the protocol of RabbitMQ's HTTP backend, and a real OpenLDAP server."""

import os
import socket
import subprocess
import threading
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

import pika

from cluster.members import free_address
from support import provided
from support.waiting import TIMEOUT, until


def login(user, password="secret", vhost="/"):
    return {"credentials": pika.PlainCredentials(user, password), "virtual_host": vhost}


def is_refused(node, *arguments):
    try:
        node.connect(**login(*arguments)).close()
    except (pika.exceptions.ProbableAuthenticationError, pika.exceptions.ProbableAccessDeniedError):
        return True
    return False


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.respond(urlsplit(self.path).query)

    def do_POST(self):
        self.respond(self.rfile.read(int(self.headers["Content-Length"])).decode())

    def respond(self, form):
        kind, question = urlsplit(self.path).path[1:], dict(parse_qsl(form, keep_blank_values=True))
        self.server.requests.append((kind, question))
        if self.server.slow_user in (None, question["username"]):
            self.server.is_responding.wait(TIMEOUT)
        body = self.server.decide(kind, question).encode()
        with suppress(OSError):
            self.send_response(self.server.status)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    def log_message(self, *_):
        pass


class HttpService(ThreadingHTTPServer):
    """`users` maps a name to its tags, and every password is `secret`. A question with a value in `denied` is denied."""

    request_queue_size = 256

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.users, self.denied, self.requests, self.status = {"ann": "management"}, set(), [], 200
        # While the event is clear, the requests about `slow_user` hang, or else all requests.
        self.is_responding, self.slow_user = threading.Event(), None
        self.is_responding.set()
        self.urls = {f"{kind}_url": f"http://127.0.0.1:{self.server_port}/{kind}" for kind in ["user", "vhost", "resource", "topic"]}
        threading.Thread(target=self.serve_forever, args=[0.01]).start()

    def decide(self, kind, question):
        if kind == "user":
            is_known = question["username"] in self.users and question["password"] == "secret"
            return f"allow {self.users[question['username']]}" if is_known else "deny"
        return "deny" if self.denied & set(question.values()) else "allow"

    def close(self):
        self.is_responding.set()
        self.shutdown()
        self.server_close()


BASE = "dc=example"
PEOPLE = f"ou=people,{BASE}"
ROOT = f"cn=root,{BASE}"


class Directory:
    """Has the users in `names` and the account `cn=broker`, all with the password `secret`, and the groups in `groups`.

    Five wrong passwords lock an account.
    """

    def __init__(self, folder, pair):
        self.root, self.folder, self.process = Path(provided("OPENLDAP")), folder, None
        self.plain, self.tls = free_address(), free_address()
        self.names, self.groups = ["ann", "bob", "a*", "x,y", "ann.lee"], {"shop": ["ann", "x,y"], "operators": ["ann"]}
        self.environment = os.environ | {"LD_LIBRARY_PATH": ":".join(map(str, self.root.glob("**/lib/*-linux-gnu")))}
        schemas = "".join(f"include {self.root}/etc/ldap/schema/{name}.schema\n" for name in ["core", "cosine"])
        (folder / "slapd.conf").write_text(
            f"{schemas}modulepath {self.root}/usr/lib/ldap\nmoduleload back_mdb\nmoduleload ppolicy\n"
            # A bind with a name and an empty password then succeeds, as it does in many directories.
            f"allow bind_anon_dn\nTLSCertificateFile {pair.certificate}\nTLSCertificateKeyFile {pair.key}\nsecurity simple_bind=1\n"
            f"database mdb\nsuffix {BASE}\ndirectory {folder}\nrootdn {ROOT}\nrootpw secret\n"
            f"access to * by users read by anonymous auth\noverlay ppolicy\nppolicy_default cn=policy,{BASE}\n"
        )

    def entries(self):
        def dn(name):
            return f"uid={name.replace(',', chr(92) + ',')},{PEOPLE}"

        yield f"dn: {BASE}\nobjectClass: domain\ndc: example"
        yield f"dn: {PEOPLE}\nobjectClass: organizationalUnit\nou: people"
        yield f"dn: cn=broker,{BASE}\nobjectClass: person\ncn: broker\nsn: broker\nuserPassword: secret"
        policy = "pwdAttribute: userPassword\npwdLockout: TRUE\npwdMaxFailure: 5\npwdLockoutDuration: 900"
        yield f"dn: cn=policy,{BASE}\nobjectClass: device\nobjectClass: pwdPolicy\ncn: policy\n{policy}"
        for name in self.names:
            classes = "objectClass: account\nobjectClass: simpleSecurityObject"
            yield f"dn: {dn(name)}\n{classes}\nuid: {name}\nhost: {name}@corp.example\nuserPassword: secret"
        for group, members in self.groups.items():
            yield f"dn: cn={group},{BASE}\nobjectClass: groupOfNames\ncn: {group}\n" + "\n".join(f"member: {dn(name)}" for name in members)

    def start(self):
        """Starts the server, or starts it again, with the current users and groups."""
        self.close()
        for file in self.folder.glob("*.mdb"):
            file.unlink()
        slapd, configuration = self.root / "usr/sbin/slapd", ["-f", self.folder / "slapd.conf"]
        subprocess.run([slapd, "-T", "add", *configuration], input="\n\n".join(self.entries()) + "\n", text=True, env=self.environment, check=True)
        self.process = subprocess.Popen([slapd, *configuration, "-d", "0", "-h", f"ldap://{self.plain} ldaps://{self.tls}"], env=self.environment)

        def is_listening():
            assert self.process.poll() is None
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", int(self.tls.split(":")[1]))) == 0

        until(is_listening, "the start of slapd")
        return self

    def tool(self, name, *words):
        command = [self.root / "usr/bin" / name, "-H", f"ldaps://{self.tls}", "-x", "-D", ROOT, "-w", "secret", *words]
        return subprocess.check_output(command, env=self.environment | {"LDAPTLS_REQCERT": "never"}, text=True)

    def set_password(self, name, password):
        self.tool("ldappasswd", "-s", password, f"uid={name},{PEOPLE}")

    def modify(self, dn, attribute, value):
        (file := self.folder / "change.ldif").write_text(f"dn: {dn}\nchangetype: modify\nreplace: {attribute}\n{attribute}: {value}\n")
        self.tool("ldapmodify", "-f", file)

    def is_locked(self, name):
        return "pwdAccountLockedTime:" in self.tool("ldapsearch", "-LLL", "-b", f"uid={name},{PEOPLE}", "pwdAccountLockedTime")

    def close(self):
        if self.process:
            self.process.kill()
            self.process.wait()
