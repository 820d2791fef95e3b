"""Finds the addresses for ``provider=aws``: those of the EC2 instances or ECS tasks with a given tag."""

import json
import os
import re
from collections.abc import Iterator, Mapping
from contextlib import closing
from typing import Any

from pyconsul.agent.auto_join.errors import DiscoveryError, missing_extra, reading, scrubbed
from pyconsul.agent.auto_join.http import API_SECONDS, metadata
from pyconsul.agent.auto_join.retries import TEMPORARY_STATUSES, Retries
from pyconsul.codec.redact import redact

DESCRIBED_TASKS_MAX = 100
"""The most tasks that one DescribeTasks request may name."""

_is_throttling = re.compile("Throttl|RequestLimitExceeded|TooManyRequests").search
"""Recognizes throttling by the error code, because ECS and STS report it with HTTP status 400."""


def addresses(pairs: Mapping[str, str]) -> list[str]:
    try:
        import boto3  # noqa: F401 - whether the extra is there
        from botocore import config, exceptions, parsers
    except ModuleNotFoundError:
        raise missing_extra("boto3", "aws") from None
    from pyconsul.net.outbound.aws import UNKNOWN_FORMAT, AwsSession

    service = "ecs" if pairs.get("service") == "ecs" else "ec2"
    endpoint = pairs.get("endpoint") or None
    if endpoint and "://" not in endpoint:
        endpoint = f"https://{endpoint}"
    given = [pairs.get(key) or None for key in ("access_key_id", "secret_access_key", "session_token")]
    region = pairs.get("region") or own_region()
    once = {"mode": "standard", "total_max_attempts": 1}
    secrets: tuple[str | None, ...] = ()
    with closing(AwsSession()) as aws:
        aws.set_default_client_config(config.Config(connect_timeout=5, read_timeout=API_SECONDS, retries=once))
        aws.register("before-call", _begin_request)
        aws.register("needs-retry", _pause_before_retry)
        try:
            with reading("the settings in AWS_… or ~/.aws"):
                session = aws.open(region, *(given if given[0] and given[1] else ()))
            credentials = session.get_credentials()
            if credentials is not None:
                secrets = tuple(credentials.get_frozen_credentials()[:3])
                with reading("the endpoint or the region"):
                    client = session.client(service, endpoint_url=endpoint)
                return list((_tasks if service == "ecs" else _instances)(client, pairs))
            text = "no credentials in the entry, the environment, ~/.aws or the role of this machine"
        except exceptions.ClientError as error:
            said = error.response.get("Error", {})
            # The further lines of the error message repeat the request.
            first_line = str(said.get("Message", "")).partition("\n")[0]
            text = f"{error.operation_name} failed: {said.get('Code')}: {first_line}"
        except (exceptions.ConnectionError, exceptions.ReadTimeoutError) as error:
            text = redact(str(error))
        except parsers.ResponseParserError:
            text = f"status {aws.last_status}: {UNKNOWN_FORMAT}"
        except exceptions.BotoCoreError as error:
            text = f"boto3 failed with {type(error).__name__}"
        raise DiscoveryError(aws.explain(scrubbed(text, *secrets)))


def _begin_request(context: dict[str, Any], **_: Any) -> None:
    context["auto_join_retries"] = Retries()


def _pause_before_retry(response: Any, caught_exception: Any, request_dict: Any, **_: Any) -> float | None:
    """Returns the seconds to wait before retrying an AWS request, or None if it is not retried.

    This hook replaces botocore's own retries, which have no time limit and ignore ``Retry-After``.
    """
    from botocore import exceptions

    retries: Retries = request_dict["context"]["auto_join_retries"]
    if caught_exception is not None:
        is_lost = isinstance(caught_exception, exceptions.ConnectionError | exceptions.HTTPClientError)
        return retries.next_pause() if is_lost and "CERTIFICATE_VERIFY_FAILED" not in str(caught_exception) else None
    head, parsed = response
    if head.status_code in TEMPORARY_STATUSES or _is_throttling(parsed.get("Error", {}).get("Code") or ""):
        return retries.next_pause(head.headers.get("Retry-After", ""))
    return None


def instance_metadata_url() -> str:
    is_ipv6 = os.environ.get("AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE", "").lower() == "ipv6"
    usual = "http://[fd00:ec2::254]" if is_ipv6 else "http://169.254.169.254"
    return (os.environ.get("AWS_EC2_METADATA_SERVICE_ENDPOINT") or usual).rstrip("/")


def own_region() -> str:
    """Returns the AWS region of this ECS task or EC2 instance, from the metadata service as in Consul.

    If that fails, it returns the region from the environment.
    """
    try:
        with reading("the response"):
            if task_url := os.environ.get("ECS_CONTAINER_METADATA_URI_V4"):
                return str(json.loads(metadata(f"{task_url}/task"))["TaskARN"].split(":")[3])
            return str(json.loads(_identity_document())["region"])
    except DiscoveryError as error:
        if region := os.environ.get("AWS_REGION") or os.environ.get("AWS_DEFAULT_REGION"):
            return region
        raise DiscoveryError(f"the entry has no region, and the metadata service gave none: {error}") from None


def _identity_document() -> str:
    if os.environ.get("AWS_EC2_METADATA_DISABLED", "").lower() == "true":
        raise DiscoveryError("AWS_EC2_METADATA_DISABLED is set")
    url = f"{instance_metadata_url()}/latest"
    try:
        token = metadata(f"{url}/api/token", {"X-aws-ec2-metadata-token-ttl-seconds": "60"}, "PUT")
        headers = {"X-aws-ec2-metadata-token": token}
    except DiscoveryError:  # Version 1 of the metadata service needs no token.
        headers = {}
    return metadata(f"{url}/dynamic/instance-identity/document", headers)


def _all(client: Any, operation: str, field: str, **arguments: Any) -> list[Any]:
    return [item for page in client.get_paginator(operation).paginate(**arguments) for item in page.get(field, ())]


def _instances(ec2: Any, pairs: Mapping[str, str]) -> Iterator[str]:
    filters = [
        {"Name": f"tag:{pairs.get('tag_key', '')}", "Values": [pairs.get("tag_value", "")]},
        {"Name": "instance-state-name", "Values": ["running"]},
    ]
    kind = pairs.get("addr_type")
    for reservation in _all(ec2, "describe_instances", "Reservations", Filters=filters):
        for instance in reservation.get("Instances", ()):
            if kind == "public_v6":
                for interface in instance.get("NetworkInterfaces", ()):
                    yield from (each["Ipv6Address"] for each in interface.get("Ipv6Addresses", ()))
            elif address := instance.get("PublicIpAddress" if kind == "public_v4" else "PrivateIpAddress"):
                yield address


def _tasks(ecs: Any, pairs: Mapping[str, str]) -> Iterator[str]:
    tag = {"key": pairs.get("tag_key", ""), "value": pairs.get("tag_value", "")}
    family = {"family": pairs["ecs_family"]} if pairs.get("ecs_family") else {}
    for cluster in [pairs["ecs_cluster"]] if pairs.get("ecs_cluster") else _all(ecs, "list_clusters", "clusterArns"):
        arns = _all(ecs, "list_tasks", "taskArns", cluster=cluster, desiredStatus="RUNNING", **family)
        for start in range(0, len(arns), DESCRIBED_TASKS_MAX):
            some = arns[start : start + DESCRIBED_TASKS_MAX]
            for task in ecs.describe_tasks(cluster=cluster, tasks=some, include=["TAGS"])["tasks"]:
                if task.get("desiredStatus") == "RUNNING" and tag in task.get("tags", ()):
                    details = [each for attached in task.get("attachments", ()) for each in attached.get("details", ())]
                    yield from [each["value"] for each in details if each["name"] == "privateIPv4Address"][:1]
