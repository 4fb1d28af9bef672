"""The version of the peer protocol, for tests that pose as a node, and whether this version has frozen its interfaces."""
import pathlib
import re

_root = pathlib.Path(__file__).resolve().parents[2]
PEER_PROTOCOL_VERSION = int(re.search(r"PEER_PROTOCOL_VERSION = (\d+)", (_root / "node/base/feature_level.h").read_text())[1])
# The candidates for 1.0.0 keep only the stored data (docs/reference/compatibility.md).
IS_FROZEN = "set(FLOTILLA_VERSION 1.0.0-" not in (_root / "CMakeLists.txt").read_text()
