#!/usr/bin/env bash
# sign.sh KEY: prints an SSH signature of the standard input. KEY is a private key, or a public key whose private half is in
# ssh-agent. SECURITY.md has the commands that verify it.
set -euo pipefail
key=$(realpath -m "$1") source=$(realpath "$(dirname "$0")/..")
die() { echo "sign.sh: $*" >&2; exit 1; }

[[ $key != "$source"/* ]] || die "$1 is inside the checkout, so the source archive could include it; move it elsewhere"
ssh-keygen -q -Y sign -n flotilla-release -f "$key" ||
    die "cannot sign with $1; give an SSH key that only you can read, such as one from \`ssh-keygen -t ed25519\`"
