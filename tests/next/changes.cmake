# The edits that add a feature level. A real level makes the same ones in the files themselves, with the next free numbers.
# insert(FILE PATTERN TEXT) puts TEXT after the match of a regular expression. next.c has the new code.

# 1. The level, and a row for each thing that it adds. A real row names its level by number.
insert(node/base/feature_level.h "FEATURE_LEVEL_MAX = " "1 + ")
insert(node/base/features.c "#include \"proto/error.h\"\n" [[
#include "proto/frame.h"
]])
insert(node/base/features.c "feature_table[^\n]*{\n" [[
    {FEATURE_LEVEL_MAX, FEATURE_METADATA, .message = "MetadataCommand", .field = "add_mark"},
    {FEATURE_LEVEL_MAX, FEATURE_METADATA, .message = "ClusterRecord", .field = "marks"},
    {FEATURE_LEVEL_MAX, FEATURE_METADATA, .message = "ClusterRecord", .field = "first_mark"},
    {FEATURE_LEVEL_MAX, FEATURE_PEER_FRAME, .number = FRAME_PEER_GREETING},
    /* Only unit/app/upgrade tries to use the following ones. */
    {FEATURE_LEVEL_MAX, FEATURE_METADATA, .message = "QueueSettingRecord", .field = "name", .text = "next-setting"},
    {FEATURE_LEVEL_MAX, FEATURE_METADATA, .message = "SetNodeState", .field = "state", .number = 200},
    {FEATURE_LEVEL_MAX, FEATURE_PEER_REQUEST, .number = 200},
    {FEATURE_LEVEL_MAX, FEATURE_CONTROL_ENTRY, .number = 200},
    {FEATURE_LEVEL_MAX, FEATURE_STATE_ENTRY, .number = 200},
]])

# 2. A metadata command, and its state. That is zero until the command is applied, so snapshots omit it until then.
insert(proto/schema/metadata.proto "oneof command {\n" [[
    uint32 add_mark = 200;
]])
insert(proto/schema/metadata.proto "message ClusterRecord {[^}]*" [[
  uint64 marks = 200;
  uint32 first_mark = 201;
]])
insert(node/cluster/metadata/metadata_tables.h "/\\* host_tables.c \\*/\n" [[
command_apply_fn command_add_mark;
]])
insert(node/cluster/metadata/log/commands.c "struct command_type command_types[^\n]*{\n" [[
    ROW(ADD_MARK) = {COMMAND_PLAIN, command_add_mark, .demand = SPACE_EXEMPT, .in_any_role = true},
]])

# 3. A peer frame.
insert(proto/frame.h "X\\(PEER_ACCESS, [0-9]+\\)" " X(PEER_GREETING, 95)")

# 4. A field in a file of the node. The level of the data directory decides, because that is what older programs check.
insert(node/storage/directory/identity.c "#include \"proto/error.h\"\n" [[
#include "proto/version.h"
]])
insert(node/storage/directory/identity.c ", id->directory_id[^\n]*\n" [[
    if (id->feature_level >= FEATURE_LEVEL_MAX)
        n += snprintf(out + n, (size_t)(IDENTITY_MAX - n), "prepared_by=%s\n", version_text);
]])

# The rest starts the code of next.c, and has nothing to do with levels.
insert(node/app/node_internal.h "\nstruct node {[^}]*" [[
    struct next *next;
]])
insert(node/app/module.h "extern const struct module_table " "next_modules, ")
insert(node/app/node.c "&replication_modules," " &next_modules,")
insert(node/monitor/metrics/metric_rules.c "{\"feature_level\", RULE_FIRST},\n" [[
    {"next_marks", RULE_FIRST},
    {"next_first_mark", RULE_FIRST},
]])
