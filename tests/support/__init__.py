"""What the Python tests share. tests/README.md lists the modules, and shows how to run a script by hand.

ctest and ./run put tests/ on PYTHONPATH, so a script imports every module by its path from there, as in
`from support.wait import wait_until` or `from compat.amqp import rabbitmq`."""
import pathlib

ROOT = pathlib.Path(__file__).resolve().parents[2]
