#!/usr/bin/env bash
# Checks that the event loops of one process share no state by accident: the code of a node has no static variable that can change,
# and calls no function that keeps one. The exceptions are set once, atomic or local to a thread: libraft's allocation hooks, and
# what a failed assertion or a crash reports.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

exceptions='^node/(app/crash_report|base/(assert|state_machine)|consensus/libraft/heap)\.c:|static parse_function '
variable='^\s*(static|_Thread_local) [^(=]*(=|;)|^static struct \{'
constant='static (const|inline|constexpr) |\bconst \w+(\[[^]]*\])* *(=|;)'
unsafe='\b(strtok|localtime|gmtime|asctime|ctime|rand|srand|srandom|drand48|setenv|putenv|unsetenv|setlocale|inet_ntoa|gethostbyname'
unsafe+='|getpwuid|getpwnam|chdir|uv_default_loop|ERR_error_string|sodium_init)\('

sources=(--include='*.[ch]' --include='*.cc' node proto schema)
found=$({
    grep -RnE "$variable" "${sources[@]}" | grep -vE "$constant" | grep -vE "$exceptions"
    grep -RnE "$unsafe" "${sources[@]}"
} || true)
[ -z "$found" ] || { printf 'not safe with several event loops:\n%s\n' "$found" >&2; exit 1; }
