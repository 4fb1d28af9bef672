/* The table of everything that the feature levels above 1 have added (feature_level.h). Whatever has no row
 * belongs to level 1. Each kind has one place that looks up its level and rejects it with ERR_UNSUPPORTED in
 * a cluster of a lower one, so a feature needs no check of its own to be safe. */
#ifndef BASE_FEATURES_H
#define BASE_FEATURES_H

#include "node/base/feature_level.h"
#include "proto/error.h"
#include <protobuf-c/protobuf-c.h>

enum feature_kind {
    FEATURE_METADATA,      /* A command or field of metadata.proto. metadata_log_propose checks it. */
    FEATURE_PEER_FRAME,    /* An enum frame_type. peer_send checks it. */
    FEATURE_PEER_REQUEST,  /* An enum rpc_request_type. rpc_request_send checks it. */
    FEATURE_CONTROL_ENTRY, /* An enum batch_control_type. consensus/leader_proposals.c checks it. */
    FEATURE_STATE_ENTRY,   /* An enum batch_state_kind. raft_group_propose_state checks it. */
};

struct feature_row {
    uint32_t level;
    enum feature_kind kind;
    /* For FEATURE_METADATA, this is 0 unless the row is about one new value of a 32-bit field. */
    uint32_t number;
    /* The remaining columns are for FEATURE_METADATA. A command is a field of "MetadataCommand". */
    const char *message, *field;
    const char *text; /* NULL unless the row is about one new value of a string, such as a setting's name. */
};

/* Ends with a row of level 0. */
extern const struct feature_row feature_table[];

/* Returns the level that has added the number. `kind` must not be FEATURE_METADATA. */
uint32_t feature_level_of(enum feature_kind kind, uint32_t number);
/* Returns 0 if neither the message nor one that is nested in it uses anything above `level`. Otherwise
 * returns ERR_UNSUPPORTED, and a reason for the user. `reason_size` may be 0. */
int feature_check_message(const ProtobufCMessage *message, uint32_t level, struct error *error);

#endif
