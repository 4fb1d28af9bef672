/* Decodes keys and values for the commands that print messages. By default it decodes only text output for a
 * terminal, because a script may copy the bytes. What cannot be decoded stays as it is, with a warning. */
#ifndef CLI_SCHEMAS_DECODING_H
#define CLI_SCHEMAS_DECODING_H

#include "client/cli/schemas/codec.h"
#include "client/cli/util/connect.h"
#include "flotilla_queues.h"

struct decoding_options {
    bool decodes, is_raw;
};

/* clang-format off */
#define DECODING_OPTIONS(o)                                                                                  \
    {"decode", 0, CLI_FLAG, &(o).decodes, NULL,                                                              \
     "print data that has a schema id as JSON (default: on a terminal, without --json)", 0, 0},              \
    {"raw", 0, CLI_FLAG, &(o).is_raw, NULL, "never decode; overrides --decode", 0, 0}
/* clang-format on */

struct decoding {        /* The fields are private. */
    struct codec *codec; /* NULL if nothing is decoded. */
    struct bytes key, value;
    unsigned warnings;
};

void decoding_init(struct decoding *d, struct decoding_options options, const struct cli_target *target,
                   struct flotilla_client *client);
void decoding_close(struct decoding *d);

/* These functions return a copy to print. It is valid until the next call, and while the original is. */
struct flotilla_record decoding_record(struct decoding *d, const struct flotilla_record *record);
struct flotilla_message decoding_message(struct decoding *d, const struct flotilla_message *message);

#endif
