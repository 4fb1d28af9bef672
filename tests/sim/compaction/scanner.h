/* A model Kafka consumer that reads the compacted topic from its beginning to its end, again and again, with
 * read_committed. It reads from the leader and from followers, and sometimes changes the replica or pauses in
 * the middle of a scan. It reports every response to the history.
 *
 * A batch that is out of order or beyond the last stable offset, an offset that is out of range without
 * DeleteRecords, and an error that the library would pass on to its application fail the run. */
#ifndef SIM_COMPACTION_SCANNER_H
#define SIM_COMPACTION_SCANNER_H

#include "tests/sim/compaction/key_history.h"
#include "tests/sim/kafka/client.h"

struct key_scanner;

/* The scanner's memory is never freed. */
struct key_scanner *key_scanner_create(const struct model_options *client_options,
                                       struct key_history *history);
/* Makes the scanner read each of `nodes`, a mask of 1 << slot, up to `end_offset` and then stop.
 * These scans are final. */
void key_scanner_finish(struct key_scanner *s, unsigned nodes, int64_t end_offset);
/* Excuses the scanner from reading any node outside of the mask, whose replica has moved away. */
void key_scanner_keep_nodes(struct key_scanner *s, unsigned nodes);
/* Returns the id of a node that key_scanner_finish still has to read, or 0. */
int32_t key_scanner_unfinished_node(const struct key_scanner *s);

#endif
