/* The table of metadata commands. Each member of MetadataCommand has one row, which decides every step of the
 * command's way:
 *
 *     cluster_submit -> the controller checks it -> metadata log -> every node checks and applies it
 *
 * CONTRIBUTING.md shows how to add one. */
#ifndef CLUSTER_METADATA_COMMANDS_H
#define CLUSTER_METADATA_COMMANDS_H

#include "node/cluster/metadata/metadata.h"
#include "proto/error.h"

/* These return a pointer to a message that lives until the end of the enclosing block. For example:
 * METADATA_COMMAND(CREATE_VHOST, .create_vhost = name). */
#define METADATA_COMMAND(NAME, ...)                                                                          \
    (&(Flotilla__MetadataCommand){.base = PROTOBUF_C_MESSAGE_INIT(&flotilla__metadata_command__descriptor),  \
                                  .command_case = FLOTILLA__METADATA_COMMAND__COMMAND_##NAME,                \
                                  __VA_ARGS__})
#define METADATA_ENTRY(command)                                                                              \
    (&(Flotilla__MetadataEntry){PROTOBUF_C_MESSAGE_INIT(&flotilla__metadata_entry__descriptor),              \
                                (Flotilla__MetadataCommand *)(command), NULL})
#define METADATA_BATCH_ENTRY(batch)                                                                          \
    (&(Flotilla__MetadataEntry){PROTOBUF_C_MESSAGE_INIT(&flotilla__metadata_entry__descriptor), NULL, batch})

/* The origin of a command, and the guarantees of cluster_submit for it. */
enum command_kind {
    /* Only the controller creates it, by itself or from a plan in a ControllerRequest. */
    COMMAND_PLANNED = 1,
    /* It completes when the submitting node has applied it. A retry may apply it again. */
    COMMAND_PLAIN,
    /* Like COMMAND_PLAIN, but completes only when no other node can miss it (cluster/routing/peer_wait.h). */
    COMMAND_AWAITED,
    /* Like COMMAND_AWAITED, but it takes effect at most once and raises metadata_access_version. A late node
       does not fail it, and is named in the message instead. */
    COMMAND_ACCESS,
    /* Like COMMAND_AWAITED, but it takes effect at most once, in the order of its node's calls, and shares a
       log entry with its neighbors (cluster/operations/queue_batches.c). It may change only the tables of
       metadata_queues.h and what depends on them. */
    COMMAND_BATCHED,
};

/* Which limit of metadata_space.h applies to a command. */
enum space_demand { SPACE_ADDITION = 1, SPACE_ADJUSTMENT, SPACE_EXEMPT };

struct command_check {
    const struct metadata *m;
    struct error *error; /* Receives a rejection, which never quotes a secret. May be NULL. */
};
/* Sets c->error, and returns `code`. */
__attribute__((format(printf, 3, 4))) int command_reject(const struct command_check *c, int code,
                                                         const char *format, ...);

/* Returns 0, or the result of command_reject. */
typedef int command_check_fn(const struct command_check *c, const Flotilla__MetadataCommand *command);
/* Returns 0, or an error with nothing changed. The result may depend only on the arguments. */
typedef int command_apply_fn(struct metadata *m, const Flotilla__MetadataCommand *command);

struct command_type {
    enum command_kind kind;
    command_apply_fn *apply;
    /* Optional. The controller runs it to explain a rejection, unless the command is batched or planned.
     * Every node runs it before `apply`, because another command may have been applied in between. */
    command_check_fn *check;

    /* A row has one of these two. */
    enum space_demand demand;
    enum space_demand (*demand_of)(const struct metadata *m, const Flotilla__MetadataCommand *command);
    /* Without one of these two, only a cluster in the role of the primary accepts the command. */
    bool in_any_role;
    bool (*in_any_role_if)(const Flotilla__MetadataCommand *command);

    /* The command is frequent, and only the controller reads its effect. It does not raise metadata_version,
     * which would make every node check all its topics. */
    bool keeps_version;
    bool is_routine;    /* It is frequent, and does not advance metadata_version_without_queues. */
    bool is_serialized; /* The controller commits it only while no placement is in flight. */
    bool is_repeatable; /* For COMMAND_ACCESS: its id is not remembered. */
    /* The controller logs the name of a submitted command, unless it is batched or has one of these two. */
    bool is_unlogged;
    void (*describe)(const Flotilla__MetadataCommand *command, char *text, size_t text_size);
};

#endif
