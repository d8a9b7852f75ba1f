"""The manual's example for single sign-on, with Keycloak."""

import json
import os
import re
import shutil
from contextlib import ExitStack
from pathlib import Path

import pytest

from cluster.members import free_address
from console.browser import expect
from support import provided
from support.client import Client
from support.rabbitmq import process_group
from support.waiting import until

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]
MANUAL = Path(__file__).parents[2] / "docs/operating/login-backends.md"
SETTINGS = "management: {trust_loopback: false}\n"
AUDIENCE = {
    "name": "audience",
    "protocol": "openid-connect",
    "protocolMapper": "oidc-audience-mapper",
    "config": {"included.client.audience": "fairlead", "access.token.claim": "true"},
}


def realm(name, redirect, mappers):
    """What the manual's steps create. Its tokens are short-lived."""
    ann = {"username": "ann", "enabled": True, "email": "ann@example.org", "firstName": "A", "lastName": "A"}
    ann |= {"credentials": [{"type": "password", "value": "secret"}], "realmRoles": ["operators", f"default-roles-{name}"]}
    return {
        "realm": name,
        "enabled": True,
        "sslRequired": "none",
        "accessTokenLifespan": 10,
        "roles": {"realm": [{"name": "operators"}]},
        "clients": [{"clientId": "fairlead", "publicClient": True, "redirectUris": [redirect], "protocolMappers": mappers}],
        "users": [ann],
    }


def start_keycloak(stack, folder, address, realms):
    home = shutil.copytree(provided("KEYCLOAK"), folder / "keycloak")
    (imports := home / "data/import").mkdir(parents=True)
    for it in realms:
        (imports / f"{it['realm']}-realm.json").write_text(json.dumps(it))
    log = folder / "keycloak.log"
    command = [home / "bin/kc.sh", "start-dev", "--import-realm", "--http-host=127.0.0.1", f"--http-port={address.split(':')[1]}"]
    environment = os.environ | {"JAVA_OPTS_APPEND": "-XX:TieredStopAtLevel=1"}
    process = stack.enter_context(process_group(command, stdout=stack.enter_context(log.open("wb")), env=environment))
    until(lambda: "Listening on" in log.read_text() or process.poll() is not None, "Keycloak's start", 600, pause=0.5)
    assert process.poll() is None, log.read_text()


def test_the_example_logs_in_and_stays_logged_in(make_node, new_tab, tmp_path):
    example = re.search(r"```yaml\n(token_issuers:.*?)```", MANUAL.read_text(), re.S)[1]
    node, address = make_node(SETTINGS).start(), free_address()

    def sign_on(name):
        node.configure(SETTINGS + example.replace("https://login.example/realms/shop", f"http://{address}/realms/{name}"))
        until(lambda: f"/realms/{name}/" in str(Client(node, None).request("POST", "session/sign-on", {"redirect_uri": node.http})), "the reload")
        tab = new_tab(node.http)
        tab.other_origins = (f"http://{address}/",)
        tab.open("queues").click("Log in with single sign-on")
        tab.page.locator("#username").fill("ann")
        tab.page.locator("#password").fill("secret")
        tab.click("Sign In")
        return tab

    with ExitStack() as stack:
        start_keycloak(stack, tmp_path, address, [realm("shop", f"{node.http}/", [AUDIENCE]), realm("plain", f"{node.http}/", [])])
        refusal = sign_on("plain").page.get_by_role("dialog", name="Log in")
        for part in "access token", "audience", "realm_access.roles":
            expect(refusal).to_contain_text(part)
        tab, tokens = sign_on("shop"), set()
        expect(tab.role("heading", "Queues")).to_be_visible()
        tab.page.on("request", lambda request: tokens.add(request.headers.get("authorization")))
        until(lambda: tab.page.wait_for_timeout(100) or len(tokens - {None}) >= 4, "three renewals")
        tab.shows("ann")
        expect(tab.page.get_by_role("dialog")).to_have_count(0)
