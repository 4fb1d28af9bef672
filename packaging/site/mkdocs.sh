#!/usr/bin/env bash
# mkdocs.sh build|serve [OPTION...]: runs MkDocs on the documentation, after installing it into build/mkdocs.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
venv=$(realpath -m "$here/../../build/mkdocs")

if ! cmp -s "$here/requirements.txt" "$venv/requirements.txt"; then
    echo "installing MkDocs into $venv" >&2
    python3 -m venv --clear "$venv"
    "$venv/bin/python" -m pip install --quiet --disable-pip-version-check --no-compile -r "$here/requirements.txt"
    cp "$here/requirements.txt" "$venv"
fi
export NO_MKDOCS_2_WARNING=1 # The theme's notice is about a version that requirements.txt rules out.
exec "$venv/bin/python" -m mkdocs "$@" --config-file "$here/mkdocs.yml"
