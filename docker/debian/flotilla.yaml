# This node's settings; `flotillad --print-defaults` lists all of them. Unchanged, this file starts a single-node cluster
# that binds only loopback, admits every user of this machine, and cannot be extended later.
#
# For a secure cluster, run this before the first start, and install each node's files in this directory:
#
#   flotilla init --peers 1@ten:9292,2@eleven:9292,3@twelve:9292 --data-dir /var/lib/flotilla
#
# A new node of a cluster then uses the machine's cores, each with its own ports from 9092, 9192 and 9292; see the setting `cores`.
data-dir: /var/lib/flotilla
secrets-key-file: /etc/flotilla/secrets.key
archive-key-file: /etc/flotilla/secrets.key
