/* Applies a filter to the records that a command reads, with the same view of them as a node has. */
#ifndef CLI_SCHEMAS_FILTERING_H
#define CLI_SCHEMAS_FILTERING_H

#include "client/cli/schemas/codec.h"
#include "client/cli/util/connect.h"
#include "node/selector/selector.h"

struct filtering {
    /* Has a code once the registry could not be asked. The command must then end without passing the record.
     */
    struct error failure;

    struct content_decoder decoder; /* The remaining fields are private. */
    struct codec *codec;
    struct error cause; /* Of the current record. */
    uint64_t undecodable;
};

void filtering_init(struct filtering *f, const struct cli_target *target, struct flotilla_client *client);
/* Prints the number of undecodable records, if not all had a warning. */
void filtering_close(struct filtering *f);
/* Prints a warning if it cannot decode the record. */
bool filtering_matches(struct filtering *f, const struct selector *selector, const char *topic,
                       int32_t partition, const struct record *record);

#endif
