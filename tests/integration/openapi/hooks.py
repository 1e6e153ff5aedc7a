"""Hooks for Schemathesis: they read NDJSON, end the requests that would wait, and supply real jobs."""

import itertools
import json
import os
import re

import requests
import schemathesis

HUB = os.environ["HUB"]
AUTHORIZATION = {"Authorization": f"Bearer {os.environ['TOKEN']}"}
group_names = (f"group{number}" for number in itertools.count())


@schemathesis.serializer("application/x-ndjson")
def write_lines(_context, value):
    if isinstance(value, bytes):
        return value
    lines = value if isinstance(value, list) else [value]
    return "".join(json.dumps(line, default=repr) + "\n" for line in lines).encode()


@schemathesis.deserializer("application/x-ndjson")
def read_lines(_context, response):
    return [json.loads(line) for line in response.content.splitlines() if line]


@schemathesis.hook
def before_call(_context, case, _kwargs):
    operation = case.operation.definition.raw["operationId"]
    if not isinstance(case.query, dict):
        case.query = {}
    if operation.startswith("subscribe"):
        end_stream(case.query)
    elif operation == "getLastEvent" and "wait" in str(case.headers.get("Prefer")):
        case.headers["Prefer"] = "wait=0"
    elif operation == "request":
        case.path_parameters["topic"] = "echo"
    elif operation == "takeJob":
        offer_job(case)
    elif case.path_parameters.get("group") == "resize":
        use_real_job(case)


def limit_wait(query, seconds):
    """Shortens the wait, unless the hub should refuse it."""
    if not re.fullmatch(r"-\d+|[a-zA-Z]+|301", str(query.get("wait") or 0)):
        query["wait"] = seconds


def end_stream(query):
    if query.get("until") != "now":
        limit_wait(query, 0)


def offer_job(case):
    """A new group finds the stored event at once."""
    limit_wait(case.query, 1)
    if re.fullmatch(r"[\w-]{1,64}", str(case.path_parameters["group"]), re.ASCII):
        case.path_parameters["group"] = next(group_names)
    filters = case.query.get("filter", [])
    case.query["filter"] = [*filters, "image.new"] if isinstance(filters, list) else [filters, "image.new"]


def use_real_job(case):
    """Replaces the group of the document's examples, since no generator can guess a lease."""
    group = next(group_names)
    job = requests.post(f"{HUB}/work/{group}?filter=image.new&format=ndjson", headers=AUTHORIZATION).json()
    case.path_parameters["group"] = group
    if "job" in case.path_parameters:
        case.path_parameters["job"] = job["job"]
    if "id" in case.query:
        case.query["id"] = job["id"]
