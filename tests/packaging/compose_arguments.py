"""compose_arguments.py COMPOSE_FILE SERVICE: prints the arguments of `podman run` for a service, separated by zero bytes."""
import sys

import yaml

path, name = sys.argv[1:3]
service = yaml.safe_load(open(path))["services"][name]

arguments = [f"--name={name}", f"--pull={service.pop('pull_policy')}", f"--restart={service.pop('restart', 'no')}",
             f"--stop-timeout={service.pop('stop_grace_period', '10s').removesuffix('s')}"]
arguments += [f"--env={variable}={value}" for variable, value in service.pop("environment", {}).items()]
arguments += [f"--publish={port}" for port in service.pop("ports", [])]
arguments += [f"--volume={volume}" for volume in service.pop("volumes")]
arguments += [f"--ulimit={resource}={limit['soft']}:{limit['hard']}" for resource, limit in service.pop("ulimits", {}).items()]
if "entrypoint" in service:
    arguments.append(f"--entrypoint={service.pop('entrypoint')}")
arguments += [service.pop("image"), *service.pop("command", [])]
for key in ("build", "depends_on", "profiles"):  # The caller builds the image and starts the services in order.
    service.pop(key, None)
if service:
    sys.exit(f"{path}: {name} has keys that this script does not translate: {', '.join(service)}")
print("\0".join(arguments), end="")
