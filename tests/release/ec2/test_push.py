"""ECR refuses an image without a repository, so the EC2 page must push exactly those that its stack has."""

import re

from release.manual import commands
from support import ROOT


def test_the_page_pushes_the_images_for_which_the_stack_has_repositories():
    (pushed,) = re.findall(r"cargo xtask image .*--only (\S+)", commands("operating/ec2.md", "Push the images"))
    repositories = re.findall(r"RepositoryName: .*/(\S+)", (ROOT / "config/ec2/stack.yaml").read_text())
    assert sorted(pushed.split(",")) == sorted(repositories)
