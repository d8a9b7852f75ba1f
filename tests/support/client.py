"""A client of the management API, for Fairlead and for RabbitMQ."""

import base64
import http.client
import json
from contextlib import closing

from support.waiting import TIMEOUT


class Client:
    """`server` has its address in `http`. Paths are given without `/api/`. `login` is NAME:PASSWORD, or None."""

    def __init__(self, server, login="guest:guest"):
        self.server = server
        self.login = {"Authorization": "Basic " + base64.b64encode(login.encode()).decode()} if login else {}

    def request(self, method, path, body=None, headers=None):
        """The status and the JSON of the answer. A body of bytes is sent as it is."""
        headers = {"Content-Type": "application/json", **self.login, **(headers or {})}
        with closing(http.client.HTTPConnection(self.server.http.removeprefix("http://"), timeout=TIMEOUT)) as connection:
            connection.request(method, f"/api/{path}", body if body is None or isinstance(body, bytes) else json.dumps(body).encode(), headers)
            answer = connection.getresponse()
            return answer.status, json.loads(answer.read() or "null")

    def accepted(self, method, path, body=None):
        status, answer = self.request(method, path, body)
        assert status < 300, f"{method} {path}: {status} {answer}"
        return answer

    def refused(self, status, method, path, /, **body):
        """The reason why a request gets this status."""
        got, answer = self.request(method, path, body or None)
        assert got == status, f"{method} {path}: {got} {answer}"
        return answer["reason"]

    def get(self, path):
        return self.accepted("GET", path)

    def put(self, path, /, **body):
        return self.accepted("PUT", path, body)

    def post(self, path, /, **body):
        return self.accepted("POST", path, body)

    def delete(self, path):
        return self.accepted("DELETE", path)

    def add_user(self, name, tags="management", **patterns):
        """Makes a user with all permissions in `/` except as given, and returns their client."""
        self.put(f"users/{name}", password="secret", tags=tags)
        self.put(f"permissions/%2F/{name}", **{"configure": ".*", "write": ".*", "read": ".*", **patterns})
        return Client(self.server, f"{name}:secret")
