"""The intended differences from NATS. docs/reference/nats.md describes each of them."""
import re

# Fields of a configuration that Flotilla rejects. The error must name the field, and NATS then does not get the step.
REJECTED = {
}

# Observations that are not compared, as patterns of their paths.
IGNORED = {
    r"response\.config\.num_replicas": "0 and 1 select the cluster's default, and the response has the actual number.",
}


def is_rejection(arguments, response):
    description = (response or {}).get("error", {}).get("description", "")
    return any(field in REJECTED and field in description for field in arguments.get("config", arguments.get("changes", {})))


def is_ignored(path):
    return any(re.fullmatch(pattern, path) for pattern in IGNORED)
