/* The options with which the commands that send messages encode their JSON input. */
#ifndef CLI_SCHEMAS_ENCODING_H
#define CLI_SCHEMAS_ENCODING_H

#include "client/cli/base/cli.h"
#include "client/cli/schemas/codec.h"
#include "proto/error.h"

struct field_encoding {
    const char *schema, *type; /* The options, or NULL. */
    struct encoder *encoder;   /* NULL without a schema. */
};

struct encoding { /* Starts zeroed. */
    struct field_encoding key, value;
};

/* clang-format off */
#define ENCODING_OPTIONS(e)                                                                                  \
    {"schema", 0, CLI_TEXT, &(e).value.schema, "SUBJECT",                                                    \
     "encode the input, which is JSON, with the subject's latest schema, or with SUBJECT:VERSION", 0, 0},    \
    {"message-type", 0, CLI_TEXT, &(e).value.type, "NAME",                                                   \
     "the message of a Protobuf schema (default: its first)", 0, 0},                                         \
    {"key-schema", 0, CLI_TEXT, &(e).key.schema, "SUBJECT", "like --schema, for the key", 0, 0},             \
    {"key-message-type", 0, CLI_TEXT, &(e).key.type, "NAME", "like --message-type, for the key", 0, 0}
/* clang-format on */

/* Returns false after printing an error if the options contradict each other. */
bool encoding_check(const struct encoding *e, const struct cli_command *command);
/* Creates the encoders. Returns 0 or a library error. The caller calls encoding_close in either case. */
int encoding_open(struct encoding *e, struct flotilla_client *client, int timeout_ms, struct error *error);
void encoding_close(struct encoding *e);

#endif
