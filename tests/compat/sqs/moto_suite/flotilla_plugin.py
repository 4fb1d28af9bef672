"""A pytest plugin that applies exclusions.txt, and replaces what moto's own server provides to its tests."""
import os
import pathlib

import boto3
import botocore.awsrequest
import botocore.handlers
import pytest

LINES = pathlib.Path(__file__).with_name("exclusions.txt").read_text().splitlines()
EXCLUDED = {line for line in LINES if line and not line.startswith("#")}


def strip_attribute_names(params, **_):
    """Six tests write "VisibilityTimeout " with a space. moto ignores an unknown attribute, and SQS rejects it."""
    if "Attributes" in params:
        params["Attributes"] = {name.strip(): value for name, value in params["Attributes"].items()}


def identify_caller(**_):
    """Replaces STS for the tests that moto has verified against AWS."""
    return botocore.awsrequest.AWSResponse("", 200, {}, None), {"Account": ACCOUNT_ID}


botocore.handlers.BUILTIN_HANDLERS.append(("before-call.sts.GetCallerIdentity", identify_caller))
botocore.handlers.BUILTIN_HANDLERS.append(("before-parameter-build.sqs.CreateQueue", strip_attribute_names))
SQS = boto3.Session("key", "secret").client("sqs", "us-east-1", endpoint_url=os.environ["TEST_SERVER_MODE_ENDPOINT"])
SNS = boto3.Session("key", "secret").client("sns", "us-east-1", endpoint_url=os.environ["TEST_SERVER_MODE_ENDPOINT"])
ACCOUNT_ID = SQS.create_queue(QueueName="probe")["QueueUrl"].split("/")[-2]


def pytest_configure():
    import moto.core
    moto.core.DEFAULT_ACCOUNT_ID = ACCOUNT_ID


def pytest_ignore_collect(collection_path):
    return collection_path.name in EXCLUDED or None


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config, items):
    unknown = {name for name in EXCLUDED if not name.endswith(".py")} - {item.originalname for item in items}
    if unknown:
        raise pytest.UsageError("exclusions.txt names tests that do not exist: " + ", ".join(sorted(unknown)))
    config.hook.pytest_deselected(items=[item for item in items if item.originalname in EXCLUDED])
    items[:] = [item for item in items if item.originalname not in EXCLUDED]


@pytest.fixture
def account_id():
    return ACCOUNT_ID


@pytest.fixture(autouse=True)
def without_topics_and_queues():
    for page in SNS.get_paginator("list_topics").paginate():
        for topic in page["Topics"]:
            SNS.delete_topic(**topic)
    for url in SQS.list_queues().get("QueueUrls", []):
        SQS.delete_queue(QueueUrl=url)
