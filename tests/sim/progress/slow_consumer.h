/* An application of the native library that needs a fixed time for each record. It has the usual loop: it
 * polls, processes the batch record by record, and leaves the commits to the library. Unlike the members of
 * clients/member.h, it does nothing that would help the library to hand a partition over. */
#ifndef SIM_PROGRESS_SLOW_CONSUMER_H
#define SIM_PROGRESS_SLOW_CONSUMER_H

#include "tests/sim/checkers/group_history.h"
#include "tests/sim/clients/client.h"

struct slow_consumer;

struct slow_consumer_options {
    struct group_history *group; /* Receives the processed records. */
    const char *const *topics;   /* GROUP_TOPICS names, which must outlive the consumer. */
    unsigned record_ms;
    bool is_member; /* If false, it reads all partitions and only commits in the group's name. */
    bool is_static; /* If true, the name of its host is its instance id. */
};

/* Starts the application. Its memory is never freed. */
struct slow_consumer *slow_consumer_create(struct sim_client *client,
                                           const struct slow_consumer_options *options);
/* Makes a member leave its group gracefully after the current record. */
void slow_consumer_leave(struct slow_consumer *c);

#endif
