#!/usr/bin/env bash
# Succeeds if the node's event loop is running (/livez) or, with the argument `ready`, if the node has caught up (/readyz).
# It connects to FLOTILLA_HTTP_PORT, so with FLOTILLA_LISTENERS keep the HTTP listener on the default port, 9392.
set -euo pipefail
path=/livez
[ "${1:-}" = ready ] && path=/readyz
host=${FLOTILLA_LISTEN_HOST:-127.0.0.1}
[[ $host != 0.0.0.0 && $host != :: ]] || host=127.0.0.1
exec 3<>"/dev/tcp/$host/${FLOTILLA_HTTP_PORT:-9392}"
printf 'GET %s HTTP/1.0\r\n\r\n' $path >&3
IFS=' ' read -r -t 3 _ status _ <&3
[ "$status" = 200 ]
