"""The options that the commands of this directory share."""
import argparse
from pathlib import Path

TREE = Path(__file__).resolve().parents[3]
SKIPPED = 77  # The exit status if a broker or a client cannot be installed.


def _seconds(text):
    if not text.isdigit() or int(text) == 0:
        raise argparse.ArgumentTypeError("expected a positive integer")
    return int(text)


def create_parser(name, description):
    parser = argparse.ArgumentParser(prog=f"./run bench {name}", description=description)
    parser.add_argument("--build", type=lambda text: Path(text).resolve(), required=True, help=argparse.SUPPRESS)
    parser.add_argument("--seconds", type=_seconds, default=10, help="measured duration of each load (default: 10)")
    parser.add_argument("--warm-up", type=_seconds, default=30, metavar="SECONDS", help="duration of the load before that, for the JVMs (default: 30)")
    return parser
