"""Single sign-on against a real OpenID provider, and the notice of a broker that stands in for RabbitMQ."""

import json
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest

from cluster.members import free_address
from console.browser import expect
from operations.drop_in.server import Server
from support import provided
from support.client import Client
from support.waiting import until

BUTTON = "Log in with single sign-on"
PUBLIC = {"console_client_id": "public", "audience": "public"}
CONFIDENTIAL = {"console_client_id": "confidential", "console_client_secret": "a:secret"}


@pytest.fixture
def open_console(make_node, new_tab):
    with ExitStack() as stack:

        def open_console(client, token_seconds=3600):
            node, address = make_node("management: {trust_loopback: false}").start(), free_address()
            command = ["node", Path(__file__).with_name("provider.mjs"), provided("OIDC_PROVIDER"), address.split(":")[1], f"{node.http}/"]
            provider = stack.enter_context(subprocess.Popen([*command, str(token_seconds)], stdout=subprocess.PIPE, text=True))
            stack.callback(provider.kill)
            assert "listening\n" in provider.stdout
            issuer = {"issuer": f"http://{address}", "jwks_url": f"http://{address}/jwks", "scope_claim": "roles"}
            issuer |= {"scope_aliases": {"operators": "tag:administrator"}} | client
            node.configure(json.dumps({"management": {"trust_loopback": False}, "token_issuers": [issuer]}))
            until(lambda: Client(node, None).get("session")["sign_on"], "the reload")
            tab = new_tab(node.http)
            # The provider's pages ask for a font, which the browser cannot resolve.
            tab.other_origins = (f"http://{address}/", "https://fonts.")
            return tab

        yield open_console


def sign_on(tab, name):
    tab.click(BUTTON)
    tab.page.locator("[name=login]").fill(name)
    tab.page.locator("[name=password]").fill("any")
    tab.click("Sign-in")
    tab.click("Continue")


@pytest.mark.parametrize("client", [PUBLIC, CONFIDENTIAL], ids=["ID token", "access token"])
def test_a_user_signs_on_and_returns_to_the_same_page(open_console, client):
    tab = open_console(client).open("queues")
    expect(tab.role("button", BUTTON)).to_be_visible()
    tab.audit()
    sign_on(tab, "ann")
    expect(tab.role("heading", "Queues")).to_be_visible()
    expect(tab.page.get_by_role("dialog")).to_have_count(0)
    assert tab.page.url == f"{tab.url}#/queues"
    tab.page.reload()
    tab.shows("ann")


@pytest.mark.parametrize(
    ("client", "name", "reason"),
    [
        (PUBLIC, "bob", 'ID token (it is valid, but its claim roles grants user "bob" no tag)'),
        (PUBLIC | {"audience": "other"}, "ann", "another audience"),
        (CONFIDENTIAL | {"console_client_secret": "wrong"}, "ann", "invalid_client"),
    ],
)
def test_a_failed_sign_on_says_why(open_console, client, name, reason):
    tab = open_console(client).open()
    sign_on(tab, name)
    expect(tab.page.get_by_role("dialog", name="Log in")).to_contain_text(reason)


@pytest.mark.parametrize("client", [PUBLIC, CONFIDENTIAL], ids=["ID token", "access token"])
def test_the_console_renews_its_token(open_console, client):
    tab, tokens = open_console(client, token_seconds=12).open("queues"), set()
    tab.page.on("request", lambda request: tokens.add(request.headers.get("authorization")))
    sign_on(tab, "ann")
    # The page polls the broker, and the third token shows that a rotated refresh token is kept.
    until(lambda: tab.page.wait_for_timeout(100) or len(tokens - {None}) >= 3, "two renewals")
    tab.shows("ann")
    expect(tab.page.get_by_role("dialog")).to_have_count(0)


def test_a_response_that_this_tab_has_not_asked_for_is_refused(open_console):
    tab = open_console(PUBLIC)
    tab.page.goto(f"{tab.url}?code=foreign&state=foreign")
    tab.shows("was not started here")
    tab.click(BUTTON)
    tab.follow("[ Cancel ]")
    tab.shows("The provider refused the sign-on")


def test_there_is_no_sign_on_without_a_client(api):
    assert not api.get("session")["sign_on"]
    assert "console_client_id" in api.refused(404, "POST", "session/sign-on", redirect_uri="http://127.0.0.1/")


def test_the_overview_of_a_stand_in_for_rabbitmq_says_how_logins_are_relaxed(make_node, new_tab):
    tab = new_tab(make_node(kind=Server).start().http).open().log_in()
    tab.shows("passwords are accepted without TLS", "guest may log in from other machines")
    tab.audit()
