"""The version of the peer protocol, for tests that pose as a node, and whether this version has frozen its interfaces."""
import re

from support import ROOT

PEER_PROTOCOL_VERSION = int(re.search(r"PEER_PROTOCOL_VERSION = (\d+)", (ROOT / "node/base/feature_level.h").read_text())[1])
# The candidates for 1.0.0 keep only the stored data (docs/reference/compatibility.md).
IS_FROZEN = "set(FLOTILLA_VERSION 1.0.0-" not in (ROOT / "CMakeLists.txt").read_text()
