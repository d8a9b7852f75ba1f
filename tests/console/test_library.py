"""Unit tests of the modules in `lib`. They run in the browser, on the files that the broker serves."""

import pytest

from support.node import Node


@pytest.fixture(scope="module")
def run(browser, tmp_path_factory):
    """Evaluates an expression in which `m` is a module."""
    with Node(tmp_path_factory.mktemp("library")) as node, browser.new_page() as page:
        page.goto(node.http)
        main = page.evaluate("document.querySelector('script').src")
        yield lambda module, code: page.evaluate(f"(main) => import(new URL('lib/{module}.js', main)).then((m) => {code})", main)


@pytest.mark.parametrize(
    ("module", "expression", "expected"),
    [
        ("text", r"m.visible('a\u202e\0\n\u200d')", "a‹U+202E›‹U+0000›\n\u200d"),
        ("text", r"m.visibleName('a b\n ')", "a b‹U+000A›‹U+0020›"),
        ("text", "[m.shorten('😀😀😀', 3), m.shorten('😀😀😀😀', 3)]", ["😀😀😀", "😀😀…"]),
        ("router", "m.parse('#/queues/%2F/100%?key=a?b')", {"path": ["queues", "/", "100%"], "query": {"key": "a?b"}}),
        ("router", "m.queryString({a: '', b: 0, c: false, d: 'x&y'})", "?b=0&d=x%26y"),
        ("api", "m.path`queues/${'/'}/${'..'}`", "queues/~%2F/~.."),
        ("api", "m.readJson(new Response('[9007199254740993,1.5]'))", ["9007199254740993", 1.5]),
        ("format", "[0, 1023, 1536, 2 ** 30].map(m.bytes)", ["0 B", "1,023 B", "1.5 KiB", "1 GiB"]),
        ("format", "[-5, 89e3, 840e3, 864e6].map(m.duration)", ["0 s", "89 s", "14 min", "10 days"]),
        ("format", "(m.setUtc(true), [0, 1e20].map(m.dateTime))", ["1970-01-01 00:00:00 UTC", "not a valid date"]),
        ("body", r"""m.indentJson('{"2":1.50,"1":[],"1":"\\",{"}')""", '{\n  "2": 1.50,\n  "1": [],\n  "1": "\\",{"\n}'),
        ("body", "m.indentJson('['.repeat(30000) + ']'.repeat(30000)).length < 3e6", True),
        ("body", "[true, false].map((cut) => m.textOf(new Uint8Array([65, 0xc3]), cut))", ["A", None]),
        ("body", "Object.values(m.difference('a a', 'a a a'))", ["a a", "", " a", ""]),
        ("series", "m.rates({samples: [1, 30, 10].map((sample, at) => ({timestamp: 1e4 - at * 5e3, sample}))})", [{"time": 5000, "value": 4}]),
        ("series", "[0, 3, 81, 1200].map(m.axisTop)", [2, 4, 100, 2000]),
        ("series", "m.linePath([0, 1, 4].map((time) => ({time, value: 1})), {start: 0, end: 4, step: 1, top: 1})", "M0.0 0.0L25.0 0.0M100.0 0.0"),
        ("series", "m.areaPath('M0.0 5L25.0 0M75.0 9L100.0 0')", "M0.0 5L25.0 0V100H0.0ZM75.0 9L100.0 0V100H75.0Z"),
        ("series", "m.timeTicks(35e3, 635e3, 0).map((time) => time / 60e3)", [2, 4, 6, 8, 10]),
        ("series", "m.timeTicks(0, 864e5, 36e5).map((time) => time / 36e5)", [5, 11, 17, 23]),
        ("body", r"""m.jsonSpans('{"a": ["\\":", -1]}').map(({kind}) => kind).filter(Boolean)""", ["key", "string", "literal"]),
        ("poll", "[0, 1, 3, 9].map((failures) => m.delayAfter(5000, failures))", [5000, 2000, 8000, 30000]),
    ],
)
def test_function(run, module, expression, expected):
    assert run(module, expression) == expected


def test_the_layout_follows_edges_and_survives_cycles(run):
    places = run("layout", "Object.fromEntries(m.layOut([...'abyxz'], ['ax', 'by', 'xz', 'zx', 'zz'].map(([from, to]) => ({from, to}))))")
    assert {name: (it["column"], it["row"]) for name, it in places.items()} == {"a": (0, 0), "b": (0, 1), "x": (1, 0), "y": (1, 1), "z": (2, 0)}


def test_rendering_keeps_keyed_elements_and_escapes_text(run):
    code = """(() => {
      const root = document.createElement('div');
      const draw = (keys, title) => m.render(root, [title, [...keys].map((key) => m.h('p', {key, title}, key))]);
      draw('abc', 'old');
      const kept = root.lastChild;
      draw('c<aa');
      return [root.innerHTML, root.firstChild === kept];
    })()"""
    assert run("dom", code) == ["<p>c</p><p>&lt;</p><p>a</p><p>a</p>", True]
