"""What a client may say of its session that no tool does."""

from pathlib import Path


def test_commands_are_given_up_and_others_go_on(run):
    output = run(Path(__file__).with_name("give_up.py"))
    assert output.splitlines() == ["resumed at 0", "complete: True"]
