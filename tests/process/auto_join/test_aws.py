"""``provider=aws`` against moto."""

import sys

import pytest

from pyconsul.agent.auto_join.aws import addresses, instance_metadata_url, own_region
from pyconsul.agent.auto_join.errors import DiscoveryError
from pyconsul.codec.join_entry import parse_pairs
from tests.support.clouds import AWS_ENTRY, run_instance

DOCUMENT = "/latest/dynamic/instance-identity/document"


def find(more):
    return sorted(addresses(parse_pairs(f"{AWS_ENTRY} tag_key=role tag_value=server {more}")))


@pytest.mark.parametrize("token", ["t", None])
def test_the_region_comes_from_the_instance_metadata(cloud, token):
    cloud.routes[DOCUMENT] = {"region": "eu-west-1"}
    cloud.routes["/latest/api/token"] = lambda request: (200, token) if token and request.method == "PUT" else (405, "")
    assert own_region() == "eu-west-1"
    assert cloud.requests[-1].headers["X-aws-ec2-metadata-token"] == token


def test_the_region_comes_from_the_ecs_task_metadata(cloud, monkeypatch):
    monkeypatch.setenv("ECS_CONTAINER_METADATA_URI_V4", f"{cloud.url}/v4/1")
    cloud.routes["/v4/1/task"] = {"TaskARN": "arn:aws:ecs:eu-north-1:1:task/a/b"}
    assert own_region() == "eu-north-1"


def test_the_metadata_service_is_not_queried_if_the_environment_disables_it(cloud, monkeypatch):
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    with pytest.raises(DiscoveryError, match="the entry has no region"):
        own_region()
    assert not cloud.requests


@pytest.mark.parametrize("variable", ["AWS_REGION", "AWS_DEFAULT_REGION"])
def test_the_region_from_instance_metadata_overrides_the_environment_variable(cloud, monkeypatch, variable):
    monkeypatch.setenv(variable, "eu-north-1")
    assert own_region() == "eu-north-1"
    cloud.routes[DOCUMENT] = {"region": "eu-west-1"}
    assert own_region() == "eu-west-1"


def test_the_metadata_url_defaults_to_that_of_ec2(monkeypatch):
    monkeypatch.delenv("AWS_EC2_METADATA_SERVICE_ENDPOINT")
    assert instance_metadata_url() == "http://169.254.169.254"
    monkeypatch.setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE", "IPv6")
    assert instance_metadata_url() == "http://[fd00:ec2::254]"


def test_missing_boto3_names_the_extra_to_install(monkeypatch):
    monkeypatch.setitem(sys.modules, "boto3", None)
    with pytest.raises(DiscoveryError, match='boto3 is missing: install pyconsul with its extra "aws"'):
        find("")


@pytest.mark.slow
def test_ec2_instances_are_found_with_the_requested_address_type(aws, cloud):
    ec2 = aws("ec2")
    first, _, _, stopped = (
        run_instance(ec2, f"10.0.0.{number}", tag)
        for number, tag in enumerate(["server", "server", "web", "server"], 1)
    )
    ec2.stop_instances(InstanceIds=[stopped["InstanceId"]])
    assert find(f"endpoint={cloud.url} addr_type=other") == ["10.0.0.1", "10.0.0.2"]
    assert first["PublicIpAddress"] in find("addr_type=public_v4")


@pytest.mark.slow
def test_an_ec2_lookup_with_the_instance_role_collects_ipv6_addresses_from_all_pages(cloud):
    pytest.importorskip("boto3")

    def describe(request):
        last = b"NextToken=more" in request.body
        nested = f"<ipv6Address>fd00::{1 + last}</ipv6Address>"
        for name in ("ipv6AddressesSet", "networkInterfaceSet", "instancesSet", "reservationSet"):
            nested = f"<{name}><item>{nested}</item></{name}>"
        return 200, f"<Response>{nested}{'' if last else '<nextToken>more</nextToken>'}</Response>"

    roles = "/latest/meta-data/iam/security-credentials/"
    role = {"AccessKeyId": "ROLE", "SecretAccessKey": "b", "Token": "c", "Expiration": "2999-01-01T00:00:00Z"}
    cloud.routes |= {"/": describe, DOCUMENT: {"region": "eu-west-1"}, roles: "a", f"{roles}a": role}
    assert addresses({"tag_key": "a", "tag_value": "b", "addr_type": "public_v6"}) == ["fd00::1", "fd00::2"]
    assert "Credential=ROLE/" in (signed := cloud.requests[-1].headers["Authorization"]) and "/eu-west-1/" in signed


@pytest.mark.slow
def test_ecs_tasks_are_found_by_cluster_and_family(aws):
    ec2, ecs = aws("ec2"), aws("ecs")
    vpc = ec2.create_vpc(CidrBlock="10.1.0.0/16")["Vpc"]["VpcId"]
    ec2.modify_vpc_attribute(VpcId=vpc, EnableDnsHostnames={"Value": True})
    subnet = ec2.create_subnet(VpcId=vpc, CidrBlock="10.1.0.0/16")["Subnet"]["SubnetId"]
    group = ec2.create_security_group(GroupName="a", Description="a", VpcId=vpc)["GroupId"]
    network = {"awsvpcConfiguration": {"subnets": [subnet], "securityGroups": [group]}}

    def run(cluster, family, tag):
        containers = [{"name": "a", "image": "a", "memory": 1}]
        ecs.register_task_definition(family=family, networkMode="awsvpc", containerDefinitions=containers)
        tags = [{"key": "role", "value": tag}]
        [task] = ecs.run_task(
            cluster=cluster, taskDefinition=family, launchType="FARGATE", networkConfiguration=network, tags=tags
        )["tasks"]
        return next(each["value"] for each in task["attachments"][0]["details"] if each["name"] == "privateIPv4Address")

    for cluster in ("one", "two"):
        ecs.create_cluster(clusterName=cluster)
    one, two, three = run("one", "consul", "server"), run("one", "other", "server"), run("two", "consul", "server")
    run("one", "consul", "web")
    assert find("service=ecs") == sorted([one, two, three])
    assert find("service=ecs ecs_cluster=one ecs_family=consul") == [one]


@pytest.mark.slow
def test_an_error_repeats_no_credentials(cloud):
    pytest.importorskip("boto3")
    error = "<Code>AuthFailure</Code><Message>not AKIATEST with s3cr3t-token\nthe request</Message>"
    cloud.routes["/"] = lambda request: (401, f"<Response><Errors><Error>{error}</Error></Errors></Response>")
    with pytest.raises(DiscoveryError, match=r"^DescribeInstances failed: AuthFailure: not hidden with hidden$"):
        find("session_token=s3cr3t-token")
    with pytest.raises(DiscoveryError, match=r"^the endpoint or the region: invalid format$"):
        find('endpoint="a b"')
