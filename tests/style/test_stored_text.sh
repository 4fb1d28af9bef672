#!/usr/bin/env bash
# A queue's declaration and a policy's `rabbitmq` keep a client's spelling, so that it reads back. Behaviour comes from
# settings alone, because only those are shown, edited and exported. Lists the files that could decide by that text.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

allowed=(
    # These store the text, and upgrade what 1.0.0-rc.1 has stored.
    'cluster/(queue_changes|metadata/queues/(queue|policy)_tables)'
    # These show it, compare it with a new declaration, or count its bytes.
    'api/(operations/policies|definitions/(policies|survey))' 'frontend/(amqp|management)/queues'
    'service/queues/definitions/(queue_calls|definition_fair_share)'
)
text='\w(->|\.)rabbitmq\b[^.]|(\b(q|queue|source|target)(->|\.)|meta\.)declaration\b'
found=$(grep -RnE "$text" --include='*.[ch]' node | grep -vE "^node/($(IFS='|' && echo "${allowed[*]}"))\.c:" || true)
found+=$(grep -RnE 'str(case)?str\([^;]*(rabbitmq|declaration)' --include='*.[ch]' node proto || true)
[ -z "$found" ] || { printf 'add a queue setting instead of reading the stored text:\n%s\n' "$found" >&2; exit 1; }
