"""The rows of proto/reserved_headers.c."""
import collections
import re

from support import ROOT

Row = collections.namedtuple("Row", "name setter is_stored is_mapped number_max")
TABLE = (ROOT / "proto/reserved_headers.c").read_text()
MAXIMA = {"": 0, "UINT8_MAX": 2**8 - 1, "INT64_MAX": 2**63 - 1}
ROWS = [Row(name, setter, form != "UNSTORED", form == "MAPPED", MAXIMA[maximum])
        for form, name, setter, maximum in re.findall(r'{(\w+)\("(.*?)", SET_[A-Z]+_(\w+)(?:, (\w+))?\)}', TABLE)]
assert len(ROWS) == TABLE.count('", SET_') > 0
INSTRUCTIONS = [row for row in ROWS if f'"{row.name}"' in TABLE.split("/* Instructions. */")[1].split("\n\n")[0]]
assert INSTRUCTIONS and not any(row.is_mapped for row in INSTRUCTIONS), "every protocol must pass an instruction on"
