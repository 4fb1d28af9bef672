# This node's settings; `flotillad --print-defaults` lists all of them. Unchanged, this file starts a single-node cluster,
# which cannot be extended later. For three hosts, add these lines before the first start, with each host's own node-id:
#
# node-id: 1
# peers:
#   - 1@ten:9292
#   - 2@eleven:9292
#   - 3@twelve:9292
data-dir: /var/lib/flotilla
