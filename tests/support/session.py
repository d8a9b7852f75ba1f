"""A client of the management API that logs in as the web console does."""

import http.client
import json
from contextlib import closing

from support.client import Client
from support.waiting import TIMEOUT

PREFIXED = {"X-Fairlead-Names": "prefixed"}


def fetch(server, method, path, headers=None, body=None):
    """The status, the headers and the bytes of a response."""
    with closing(http.client.HTTPConnection(server.http.removeprefix("http://"), timeout=TIMEOUT)) as connection:
        connection.request(method, path, body and json.dumps(body), headers or {})
        response = connection.getresponse()
        return response.status, response.headers, response.read()


class Session(Client):
    """`cookie` and `secret` are the two headers of the session. `headers` are sent with the login only."""

    def __init__(self, server, username="guest", password="guest", headers=None):
        super().__init__(server, None)
        status, received, body = fetch(server, "POST", "/api/session", headers, {"username": username, "password": password})
        assert status == 200, body
        cookie, *self.attributes = received["Set-Cookie"].split("; ")
        self.cookie, self.secret = {"Cookie": cookie}, {"X-Fairlead-Session": json.loads(body)["secret"]}
        self.login = PREFIXED | self.cookie | self.secret

    def status(self, server=None, method="GET"):
        """The status of `/api/session` at the issuing node, or at another one."""
        return fetch(server or self.server, method, "/api/session", self.login)[0]
