"""Prints the resources of the emulated account as JSON. account.sh runs it with the Python that has boto3."""

import ast
import json
import os
from typing import Any

import boto3


def inventory() -> dict[str, Any]:
    assert os.environ["AWS_ENDPOINT_URL"].startswith("http://127.0.0.1:")
    ec2, ecr, iam, s3 = map(boto3.client, ["ec2", "ecr", "iam", "s3"])
    roles = iam.list_roles()["Roles"]
    for role in roles:
        name = role["RoleName"]
        policies = [iam.get_role_policy(RoleName=name, PolicyName=policy) for policy in iam.list_role_policies(RoleName=name)["PolicyNames"]]
        # moto returns a policy that came from a template as the text of a Python dictionary.
        role["Statements"] = [statement for policy in policies for statement in ast.literal_eval(policy["PolicyDocument"])["Statement"]]
    templates = [template["LaunchTemplateId"] for template in ec2.describe_launch_templates()["LaunchTemplates"]]
    return {
        "subnets": [subnet for subnet in ec2.describe_subnets()["Subnets"] if not subnet["DefaultForAz"]],
        "route_tables": ec2.describe_route_tables()["RouteTables"],
        "nat_gateways": ec2.describe_nat_gateways()["NatGateways"],
        "security_groups": ec2.describe_security_groups()["SecurityGroups"],
        "launch_templates": [
            version["LaunchTemplateData"]
            for template in templates
            for version in ec2.describe_launch_template_versions(LaunchTemplateId=template)["LaunchTemplateVersions"]
        ],
        "roles": roles,
        "repositories": [repository["repositoryUri"] for repository in ecr.describe_repositories()["repositories"]],
        "buckets": [bucket["Name"] for bucket in s3.list_buckets()["Buckets"]],
    }


if __name__ == "__main__":
    print(json.dumps(inventory(), default=str))
