"""A false report of a missing manifest neither destroys a backup nor hides it."""

import itertools

import pytest

from storage.object_storage.servers import changed, hiding, refusal

pytestmark = pytest.mark.long


@pytest.mark.parametrize("responses", [[(404, b"404 page not found", {})] * 2, [refusal(404, "NoSuchKey")]], ids=["proxy", "server"])
def test_a_stray_404_is_retried(backups, node, make_node, seaweed, responses):
    backups.create(node, "--name", "monday")
    with hiding(seaweed, "monday", responses) as url:
        changed(backups, AWS_ENDPOINT_URL=url).create(node, "--name", "tuesday")
    assert backups.names() == ["monday", "tuesday"]
    with hiding(seaweed, "tuesday", responses) as url:
        assert changed(backups, AWS_ENDPOINT_URL=url).restore(make_node())["name"] == "tuesday"


def test_a_manifest_that_is_listed_is_never_treated_as_missing(backups, node, make_node, seaweed):
    backups.create(node, "--name", "monday")
    with hiding(seaweed, "monday", itertools.repeat(refusal(404, "NoSuchKey"))) as url:
        changed(backups, AWS_ENDPOINT_URL=url).create(node, "--name", "tuesday")
        changed(backups, AWS_ENDPOINT_URL=url).restore(make_node(), reason="StorageError")
    assert backups.names() == ["monday", "tuesday"]
