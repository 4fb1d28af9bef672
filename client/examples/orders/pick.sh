#!/bin/sh
# Reports the order line on standard input as picked. `flotilla queue work` runs this script (docs/how-to/pipes.md).
# The headers tell the aggregate step which order the result belongs to, which line it is, and how many lines to expect.
set -eu
exec flotilla produce picked "$(cat)" \
    --header "correlation-id=$FLOTILLA_HEADER_CORRELATION_ID" \
    --header "part=$FLOTILLA_HEADER_PART" \
    --header "parts=$FLOTILLA_HEADER_PARTS" \
    ${FLOTILLA_HEADER_TRACEPARENT:+--header "traceparent=$FLOTILLA_HEADER_TRACEPARENT"}
