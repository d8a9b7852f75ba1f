"""The CloudFormation template: cfn-lint, and the commands of its page against moto.

moto skips the template's EKS resources and the bucket policy. It does not associate route tables with subnets, and it
does not enforce IAM policies.
"""

import json
import re
import shlex
from pathlib import Path

import pytest

from release.manual import commands
from release.programs import OFFLINE, run, tool
from support import ROOT

HERE = Path(__file__).parent
PAGE = "operating/ec2.md"
REMOVAL = "operating/ec2-operations.md"
ZONES = ["eu-west-1a", "eu-west-1b", "eu-west-1c"]


@pytest.fixture(scope="module")
def account(tmp_path_factory):
    """Follows the page. Returns its variables, and the account's resources after each stage."""
    results = tmp_path_factory.mktemp("account")

    def inventory(stage):
        return f"python {shlex.quote(str(HERE / 'inventory.py'))} > {shlex.quote(str(results / stage))}"

    script = [
        f"export AWS_DEFAULT_REGION=eu-west-1; STACK=trial ZONES={','.join(ZONES)} ADMIN_CIDR=203.0.113.7/32",
        commands(PAGE, "Create the stack"),
        f"""echo '{{"address": "'$ADDRESS'", "vpc": "'$VPC'", "bucket": "'$BUCKET'"}}' > {shlex.quote(str(results / "variables"))}""",
        # The last step must delete old versions and delete markers too.
        "aws s3api put-bucket-versioning --bucket $BUCKET --versioning-configuration Status=Enabled",
        "echo messages | aws s3 cp - s3://$BUCKET/fairlead/expired && aws s3 rm s3://$BUCKET/fairlead/expired",
        "echo messages | aws s3 cp - s3://$BUCKET/fairlead/first",
        inventory("created"),
        commands(REMOVAL, "Check that they are gone"),
        f"python {shlex.quote(str(HERE / 'delete_route_tables.py'))}",
        commands(REMOVAL, "Delete the stack"),
        inventory("without_stack"),
        commands(REMOVAL, "Delete the backups"),
        inventory("removed"),
    ]
    run(HERE / "account.sh", "\n".join(script), cwd=ROOT)
    return {file.name: json.loads(file.read_text()) for file in results.iterdir()}


def listed(value):
    return value if isinstance(value, list) else [value]


def test_cfn_lint_finds_nothing():
    # The informational rules compare the actions and resources of IAM policies with those that AWS has.
    assert run(*OFFLINE, tool("cfn-lint"), "--include-checks", "I", "--template", ROOT / "config/ec2/stack.yaml").strip() == ""


def test_the_outputs_name_the_repositories_the_vpc_and_the_bucket(account):
    variables, created = account["variables"], account["created"]
    assert sorted(created["repositories"]) == [f"{variables['address']}/{name}" for name in ("fairlead", "fairlead-operator")]
    assert {subnet["VpcId"] for subnet in created["subnets"]} == {variables["vpc"]}
    assert created["buckets"] == [variables["bucket"]]


def test_each_zone_has_a_private_subnet_and_a_route_to_a_nat_gateway(account):
    created = account["created"]
    internal = {"Key": "kubernetes.io/role/internal-elb", "Value": "1"}
    assert sorted(subnet["AvailabilityZone"] for subnet in created["subnets"] if internal in subnet.get("Tags", [])) == ZONES
    zone_of = {subnet["SubnetId"]: subnet["AvailabilityZone"] for subnet in created["subnets"]}
    zone_of.update({gateway["NatGatewayId"]: zone_of[gateway["SubnetId"]] for gateway in created["nat_gateways"]})
    routes = [route for table in created["route_tables"] for route in table["Routes"] if "NatGatewayId" in route]
    assert sorted(zone_of[route["NatGatewayId"]] for route in routes) == ZONES
    assert not any(subnet["MapPublicIpOnLaunch"] for subnet in created["subnets"])


def test_nodes_have_imdsv2_and_no_ssh(account):
    (template,) = account["created"]["launch_templates"]
    assert template["MetadataOptions"] == {"HttpTokens": "required", "HttpPutResponseHopLimit": 1}
    assert "KeyName" not in template
    assert not [rule for group in account["created"]["security_groups"] for rule in group["IpPermissions"] if rule["IpRanges"]]


def test_an_update_changes_the_nodes_of_one_zone_at_a_time(account):
    template = (ROOT / "config/ec2/stack.yaml").read_text()
    chain = re.findall(r"(\w+):\s+Type: AWS::EKS::Nodegroup\s+DependsOn: \[(\w+)", template)
    assert chain[1:] == [("NodeGroupB", "NodeGroupA"), ("NodeGroupC", "NodeGroupB")]
    assert " InstanceTypes:" not in template
    assert account["created"]["launch_templates"][0]["InstanceType"] == "m6i.large"


def test_a_role_of_pods_trusts_one_service_account_and_changes_only_named_resources(account):
    roles = {}
    for role in account["created"]["roles"]:
        (trust,) = role["AssumeRolePolicyDocument"]["Statement"]
        if trust["Principal"] == {"Service": "pods.eks.amazonaws.com"}:
            tags = trust["Condition"]["StringEquals"]
            assert tags["aws:RequestTag/eks-cluster-name"] == "trial"
            roles[tags["aws:RequestTag/kubernetes-namespace"], tags["aws:RequestTag/kubernetes-service-account"]] = role["Statements"]
    assert len(roles) == 3
    for statement in (statement for statements in roles.values() for statement in statements):
        if statement["Resource"] == "*":
            assert all(action.split(":")[1].startswith(("Describe", "Get")) for action in listed(statement["Action"])), statement
    bucket = f"arn:aws:s3:::{account['variables']['bucket']}"
    assert [statement["Resource"] for statement in roles["fairlead", "fairlead-backup"]] == [bucket, f"{bucket}/*"]


def test_the_backup_role_cannot_delete_a_backup_for_good():
    template = (ROOT / "config/ec2/stack.yaml").read_text()
    assert "VersioningConfiguration: {Status: Enabled}" in template
    assert "s3:DeleteObjectVersion" not in template


def test_deleting_the_stack_keeps_the_backups_until_the_last_step(account):
    assert account["without_stack"]["buckets"] == [account["variables"]["bucket"]]
    removed = account["removed"]
    assert [kind for kind in ("buckets", "repositories", "roles", "launch_templates", "subnets") if removed[kind]] == []
