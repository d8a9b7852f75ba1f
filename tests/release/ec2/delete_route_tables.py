"""Deletes the route tables of the emulated account. moto cannot delete them with a stack, and then cannot delete the VPC."""

import os

import boto3

assert os.environ["AWS_ENDPOINT_URL"].startswith("http://127.0.0.1:")
ec2 = boto3.client("ec2")
for table in ec2.describe_route_tables()["RouteTables"]:
    if not any(association["Main"] for association in table["Associations"]):
        ec2.delete_route_table(RouteTableId=table["RouteTableId"])
