#include "client/cli/base/option_spellings.h"

#include <stddef.h>

const struct option_spelling option_spellings[] = {
    {"bootstrap-server", "bootstrap", NULL},
    {"bootstrap-servers", "bootstrap", NULL},
    {"broker-list", "bootstrap", NULL},
    {"brokers", "bootstrap", NULL},
    {"from-beginning", "from", "beginning"},
    {"group-id", "group", NULL},
    {"max-messages", "count", NULL},
    {"num-partitions", "partitions", NULL},
    {"replication-factor", "replicas", NULL},
    {"username", "user", NULL},
    /* The letters of kcat. */
    {"c", "count", NULL},
    {"G", "group", NULL},
};
