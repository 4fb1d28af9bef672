#!/usr/bin/env bash
# Lists the files that call jansson's parser, which can allocate 100 times the text and has no limit. A new one must
# measure the text first (schema/json_text.h). That parser also rejects some valid JSON, so code that selects messages
# must use node/selector/json_reader.h.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

allowed=(
    # These count the values, or charge the memory.
    'api/definitions/rabbitmq_read' 'frontend/(common/api/operation_match|http/auth|native/call)'
    'frontend/(nats/(handshake|jetstream/requests/request)|sqs/(call/input|sns/publish))'
    # These limit the size of the text, and release the result before they wait.
    'api/definitions/file_read' 'frontend/nats/jetstream/consumers/wire' 'security/(access_policy|jwt)'
    'selector/filter_policy'
    # A node has written the text, or has checked it before it was stored.
    'api/(call|definitions/(execute|file_write|plan_prune|plan_rules|rabbitmq_write))' 'monitor/event_writer'
    'frontend/(common/api/api|http/registry/confluent|management/management|sqs/call/permissions)'
    'frontend/nats/jetstream/(consumers/config|consumers/config_check|streams/config)'
    'bucket/credentials' 'security/oidc' # The operator has chosen the server.
)
found=$(grep -RnE '\bjson_load\w*\(' --include='*.[ch]' node | grep -vE "^node/($(IFS='|' && echo "${allowed[*]}"))\.c:" || true)
[ -z "$found" ] || { printf 'use json_text_load_small, or charge json_text_memory and list the file here:\n%s\n' "$found" >&2; exit 1; }
