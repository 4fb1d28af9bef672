"""compose_arguments.py COMPOSE_FILE SERVICE: prints the arguments of `podman run` for a service, one per line."""
import sys

import yaml

path, name = sys.argv[1:3]
service = yaml.safe_load(open(path))["services"][name]

arguments = [f"--name={name}", f"--pull={service.pop('pull_policy')}", f"--restart={service.pop('restart')}",
             f"--stop-timeout={service.pop('stop_grace_period').removesuffix('s')}"]
arguments += [f"--env={variable}={value}" for variable, value in service.pop("environment").items()]
arguments += [f"--publish={port}" for port in service.pop("ports")]
arguments += [f"--volume={volume}" for volume in service.pop("volumes")]
arguments += [f"--ulimit={resource}={limit['soft']}:{limit['hard']}" for resource, limit in service.pop("ulimits").items()]
arguments.append(service.pop("image"))
service.pop("build", None)
if service:
    sys.exit(f"{path}: {name} has keys that this script does not translate: {', '.join(service)}")
print("\n".join(arguments))
