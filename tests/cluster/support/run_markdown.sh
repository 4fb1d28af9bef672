#!/usr/bin/env bash
# Runs the indented lines of the Markdown on standard input as one script in the current directory, except for the build
# and for fenced blocks. Paths under /tmp are redirected to that directory. The output of a line that ends in
# "# prints: TEXT" must contain TEXT, with any white space between its words.
# "# fails: TEXT" is the same for a command that must fail.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../../.." && pwd)

prints() { # TEXT COMMAND
    local output attempts=1
    # A breaker trips, a dead letter arrives and a group rebalances shortly after the command that caused it.
    [[ $2 =~ ^flotilla\ (queue\ describe|queue\ dead\ list|group\ describe) ]] && attempts=300
    while ((attempts-- > 0)); do
        if output=$(eval "$2" 2>&1) && [[ $(tr -s ' \n' ' ' <<<"$output") == *"$1"* ]]; then
            echo "$output"
            return
        fi
        sleep 0.1
    done
    printf '%s\nFAILED: expected success and "%s" from: %s\n' "$output" "$1" "$2"
    return 1
}

# Another Python on the search path can hide the one for which Debian installs pika.
python=
for candidate in python3 /usr/bin/python3; do
    [ -n "$python" ] || ! $candidate -c 'import pika' 2>/dev/null || python=$candidate
done
script=
while IFS= read -r line; do
    [[ $line == '    '* && $line != *./run* ]] || continue
    line=${line#    }
    line=${line//\/tmp\//$PWD/}
    line=${line//client\/examples/$root/client/examples}
    line=${line/#python3/${python:-python3}}
    if [[ $line == *'# prints: '* ]]; then
        script+=$(printf 'prints %q %q' "${line#*# prints: }" "${line%%# prints: *}")$'\n'
    elif [[ $line == *'# fails: '* ]]; then
        script+=$(printf 'prints %q %q' "${line#*# fails: }" "! ${line%%# fails: *}")$'\n'
    else
        script+=$line$'\n'
    fi
done < <(sed '/^```/,/^```/d')
trap 'kill $(jobs -p) 2>/dev/null || true' EXIT
eval "$script" </dev/null
