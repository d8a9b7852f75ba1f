"""The checksums, the binary archive, the images and the bills of materials."""

import json
import re
import tarfile
from pathlib import Path

import pytest

from release import distribution
from release.distribution import PROGRAMS, VERSION
from release.manual import commands
from release.programs import OFFLINE, run, tool

VALIDATE = """
import sys
from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator
print(JsonStrictValidator(SchemaVersion.V1_6).validate_str(sys.stdin.read()) or "valid")
"""


def file_of_image(program, path):
    with tarfile.open(distribution.image(program)) as image:
        for name in json.load(image.extractfile("manifest.json"))[0]["Layers"]:
            with tarfile.open(fileobj=image.extractfile(name)) as layer:
                if path in layer.getnames():
                    return layer.extractfile(path).read()
    raise AssertionError(f"the image {program} has no {path}")


def bill_of(program):
    return json.loads(distribution.bill_of_materials(program).read_text())


def test_the_checksums_hold_and_cover_every_file():
    report = run("sh", "-ec", commands("installation.md", "Verify the files"), cwd=distribution.directory())
    expected = [distribution.archive(), distribution.debian_package(), *map(distribution.bill_of_materials, PROGRAMS)]
    expected += map(distribution.image, [*PROGRAMS, "fairlead-rabbitmq"])
    expected += map(distribution.chart, ["fairlead", "fairlead-crds", "fairlead-standalone"])
    assert sorted(report.splitlines()) == sorted(f"{file.name}: OK" for file in expected)
    assert len(list(distribution.directory().iterdir())) == len(expected) + 1


def test_the_binary_of_the_archive_is_static_and_keeps_a_message(make_node, tmp_path):
    run("tar", "--extract", "--file", distribution.archive(), "--directory", tmp_path)
    unpacked = tmp_path / distribution.archive().name.removesuffix(".tar.gz")
    files = {"fairlead", "kubectl-fairlead", "fairlead.service", "broker.yaml", "LICENSE", "NOTICE", "THIRD-PARTY-LICENSES"}
    assert {file.name for file in unpacked.iterdir()} == files
    binary = unpacked / "fairlead"
    assert "INTERP" not in run("readelf", "--program-headers", binary)
    assert binary.read_bytes() == file_of_image("fairlead", "usr/bin/fairlead")
    assert run(binary, "--version").split()[:2] == ["fairlead", VERSION]
    assert "Usage: kubectl fairlead" in run(unpacked / "kubectl-fairlead", "--help")
    node = make_node()
    node.binary = str(binary)
    channel = node.start().channel()
    channel.queue_declare("greetings")
    channel.basic_publish("", "greetings", b"hello")
    assert channel.basic_get("greetings")[2] == b"hello"


@pytest.mark.parametrize("program", PROGRAMS)
def test_an_image_is_under_45_megabytes(program):
    with tarfile.open(distribution.image(program)) as image:
        layers = json.load(image.extractfile("manifest.json"))[0]["Layers"]
        assert sum(image.getmember(layer).size for layer in layers) < 45_000_000


@pytest.mark.parametrize("program", PROGRAMS)
def test_an_image_trusts_exactly_the_public_authorities(program):
    def certificates(text):
        return set(re.findall(r"-----BEGIN CERTIFICATE-----(.*?)-----END", text, re.S))

    public = certificates("".join(file.read_text() for file in Path("/usr/share/ca-certificates/mozilla").iterdir()))
    assert len(public) > 100
    assert certificates(file_of_image(program, "etc/ssl/certs/ca-certificates.crt").decode()) == public


@pytest.mark.parametrize("program", PROGRAMS)
def test_a_bill_of_materials_is_valid_cyclonedx(program):
    bill = bill_of(program)
    assert run(*OFFLINE, tool("python"), "-c", VALIDATE, input=json.dumps(bill)) == "valid\n"
    used = {reference for entry in bill["dependencies"] for reference in entry["dependsOn"]}
    assert sorted(used) == sorted(component["bom-ref"] for component in bill["components"])


@pytest.mark.parametrize("program", PROGRAMS)
def test_a_bill_of_materials_lists_the_crates_of_its_binary(program):
    components = bill_of(program)["components"]
    # The locations of panics show which crates a binary contains. A crate that cannot panic leaves no such trace.
    binary = file_of_image(program, f"usr/bin/{program}")
    traced = {found.decode() for found in re.findall(rb"/registry/src/[\w.-]+/([\w.+-]+)/src/", binary)}
    assert len(traced) > 30
    assert traced <= {f"{component['name']}-{component['version']}" for component in components}
    names = {component["name"] for component in components}
    assert {"libc6", "rust-std"} <= names
    assert not names & {"cc", "serde_derive", "proptest", "lapin"}, "build tools, macros and test libraries are not linked"
    assert ("kube" in names) == (program == "fairlead-operator")


@pytest.mark.parametrize("program", PROGRAMS)
def test_an_image_names_the_licence_of_every_third_party_crate(program):
    text = file_of_image(program, f"usr/share/doc/{program}/THIRD-PARTY-LICENSES").decode()
    crates = [component for component in bill_of(program)["components"] if "hashes" in component]
    assert crates
    for crate in crates:
        assert f"\n{crate['name']} {crate['version']}: {crate['licenses'][0]['expression']}\n" in text
    assert "Permission is hereby granted" in text and "GNU LESSER GENERAL PUBLIC LICENSE" in text
