"""Object Lock, archive rules and odd keys. A proxy gives the responses that S3 documents for them."""

import base64
import hashlib
import itertools

import pytest

from storage.object_storage.servers import changed, hiding, refusal, serving

pytestmark = pytest.mark.long


def test_a_bucket_that_requires_checksums(backups, node, make_node, seaweed):
    def handle(request):
        checksum = base64.b64encode(hashlib.sha256(request.body).digest()).decode()
        is_refused = request.command == "PUT" and request.headers["x-amz-checksum-sha256"] != checksum
        return refusal(400, "InvalidRequest") if is_refused else request.forward(seaweed.endpoint)

    with serving(handle) as url:
        changed(backups, AWS_ENDPOINT_URL=url).create(node, reason="StorageError")
        changed(backups, AWS_ENDPOINT_URL=url, AWS_REQUEST_CHECKSUM_CALCULATION="when_supported").create(node, "--name", "locked")
    assert backups.restore(make_node())["name"] == "locked"


def test_an_archived_backup_is_skipped_and_kept(backups, node, make_node, seaweed):
    for name in ["old", "monday"]:
        backups.create(node, "--name", name)
    with hiding(seaweed, "old", itertools.repeat(refusal(403, "InvalidObjectState"))) as url:
        archiving = changed(backups, AWS_ENDPOINT_URL=url)
        archiving.create(node, "--name", "tuesday", "--keep", 1)
        restored = archiving.restore(make_node())
        assert restored["name"] == "tuesday" and "archived" in restored["warning"]
        archiving.restore(make_node(), "--name", "old", reason="BackupArchived")
    assert backups.names() == ["old", "tuesday"]


def test_a_key_with_an_empty_segment_is_named(backups, make_node):
    listing = b"<ListBucketResult><CommonPrefixes><Prefix>mq//</Prefix></CommonPrefixes></ListBucketResult>"
    with serving(lambda _: (200, listing, {})) as url:
        assert "mq//" in changed(backups, AWS_ENDPOINT_URL=url).restore(make_node(), reason="StorageError")["message"]
