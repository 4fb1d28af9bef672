/* Implements a model Kafka consumer that reads all partitions without a group. */
#include "tests/sim/kafka/reader.h"
#include "proto/util/memory.h"
#include "tests/sim/checkers/pauses.h"
#include "tests/sim/kafka/fetcher.h"
#include <inttypes.h>

struct model_reader {
    struct model_client client;
    struct model_fetcher fetcher;
};

static void on_record(void *data, unsigned topic, unsigned partition, int64_t offset)
{
    (void)offset;
    struct model_reader *r = data;
    pauses_progress(r->client.options.history->pauses, CLIENT_KAFKA_CONSUMER, "topic%u/%u", topic, partition);
}

static void on_poll(void *data)
{
    struct model_reader *r = data;
    for (unsigned t = 0; t < HISTORY_TOPICS; t++)
        for (unsigned p = 0; p < r->client.topics[t].partition_count; p++)
            if (!r->fetcher.positions[t][p].is_assigned)
                model_fetcher_assign(&r->fetcher, t, p,
                                     model_random(&r->client, 3) == 0 ? MODEL_LATEST : MODEL_EARLIEST, -1);
    model_fetcher_poll(&r->fetcher);
}

struct model_reader *model_reader_create(const struct model_options *options,
                                         const struct model_profile *profile)
{
    struct model_reader *r = memory_alloc(sizeof(*r));
    model_client_init(&r->client, options, profile, on_poll, r);
    model_fetcher_init(&r->fetcher, &r->client, on_record, r);
    return r;
}

/* Partitions added after the last metadata refresh are ignored, but partition 0 of every topic always
 * counts. */
bool model_reader_is_idle(const struct model_reader *r, char *why, size_t why_size)
{
    for (unsigned t = 0; t < HISTORY_TOPICS; t++) {
        for (unsigned p = 0; p == 0 || p < r->client.topics[t].partition_count; p++) {
            const struct model_position *position = &r->fetcher.positions[t][p];
            int64_t end = history_end(r->client.options.history, t, p);
            if (position->is_assigned && position->offset >= end)
                continue;
            snprintf(why, why_size, "%s has read topic%u/%u up to %" PRId64 " of %" PRId64, r->fetcher.name,
                     t, p, position->offset, end);
            return false;
        }
    }
    return true;
}
