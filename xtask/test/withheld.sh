#!/bin/sh
# Stands in for a program of a higher tier, under that program's name. access.rs links to it and reads `calls`, so the
# job fails even if the test ignores the exit code.
echo "${0##*/} ${PYTEST_CURRENT_TEST:-a test}" >>"${0%/*}/calls"
echo "${0##*/} is a tool of a higher tier than this test's; see \"Tiers and tools\" in tests/README.md" >&2
exit 127
