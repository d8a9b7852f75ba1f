"""The broker serves the files of the web console."""

import gzip
import re

from support import ROOT
from support.session import fetch

WEB = ROOT / "src/admin/console/web"


def test_every_file_is_served_without_a_login(make_node, configuration):
    node = make_node(configuration + "management: {trust_loopback: false}").start()
    assert f"Web console at {node.http}/\n" in node.log()
    status, headers, page = fetch(node, "GET", "/")
    assert (status, headers["Cache-Control"], headers["Referrer-Policy"]) == (200, "no-cache", "no-referrer")
    assert headers["Content-Security-Policy"].startswith("default-src 'none'; script-src 'self';")
    assert fetch(node, "GET", "/?a=b", {"Accept-Encoding": "br, gzip;q=0"})[2] == page
    assert fetch(node, "HEAD", "/")[1]["Content-Length"] == str(len(page))
    assets = re.search(r"assets/[0-9a-f]{16}", page.decode())[0]
    for ending, media_type in {"js": "text/javascript", "css": "text/css", "svg": "image/svg+xml"}.items():
        for source in WEB.rglob(f"*.{ending}"):
            path = f"/{assets}/{source.relative_to(WEB)}"
            _, headers, compressed = fetch(node, "GET", path, {"Accept-Encoding": "br, gzip"})
            assert gzip.decompress(compressed) == fetch(node, "GET", path)[2] == source.read_bytes()
            assert (headers.get_content_type(), headers["Content-Encoding"]) == (media_type, "gzip")
            assert "immutable" in headers["Cache-Control"]
    for path, expected in {f"/{assets}/api.d.ts": 404, "/assets/older/icon.svg": 404, "/api/session": 200}.items():
        status, headers, _ = fetch(node, "GET", path)
        assert (status, headers["Cache-Control"], headers["X-Content-Type-Options"]) == (expected, "no-store", "nosniff")


def test_the_console_can_be_turned_off(make_node, configuration):
    node = make_node(configuration + "management: {console: false}").start()
    assert [fetch(node, "GET", path)[0] for path in ("/", "/api/overview")] == [404, 200]
    assert "Web console" not in node.log()
