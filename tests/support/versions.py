"""The version of the peer protocol, for tests that pose as a node."""
import re

from support import ROOT

PEER_PROTOCOL_VERSION = int(re.search(r"PEER_PROTOCOL_VERSION = (\d+)", (ROOT / "node/base/feature_level.h").read_text())[1])
