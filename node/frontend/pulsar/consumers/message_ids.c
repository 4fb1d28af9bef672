/* Translates between offsets and the message ids of a consumer's seeks and acknowledgements. */
#include "node/frontend/pulsar/consumers/consumer.h"
#include "proto/error.h"
#include "proto/util/minmax.h"

/* Returns the first offset from `offset` on whose bit in the id's ack set has this value, or the entry's end.
 */
static int64_t find_bit(const Pulsar__MessageId *id, struct pulsar_entry entry, int64_t offset,
                        bool is_unacknowledged)
{
    size_t index = (size_t)(offset - entry.first);
    for (; index / 64 < id->n_ack_set; index = (index | 63) + 1) {
        uint64_t word = (uint64_t)id->ack_set[index / 64];
        if ((word = (is_unacknowledged ? word : ~word) >> index % 64) != 0) {
            index += (size_t)__builtin_ctzll(word);
            return entry.first + min_i64((int64_t)index, entry.end - entry.first);
        }
    }
    return is_unacknowledged ? entry.end : entry.first + min_i64((int64_t)index, entry.end - entry.first);
}

/* As with Pulsar, a batch index is left to the client, which drops the earlier messages. */
int64_t pulsar_first_offset_of(const struct consumer *k, const Pulsar__MessageId *id)
{
    const struct pulsar_entry entry = pulsar_entry_of_id(&k->topic, id);
    return id->n_ack_set > 0 ? find_bit(id, entry, entry.first, true) : entry.first;
}

static enum topic_ack kind_of(const struct consumer *k, const Pulsar__MessageId *id,
                              struct pulsar_entry entry)
{
    /* A producer's id arrives without its index. The application may mean only its own part, and must not
     * lose the parts that no consumer has seen. */
    if (topic_consumer_got_parts(k->source, entry))
        return id->n_ack_set == 0 && topic_consumer_shares_entry(k->source, entry) ? TOPIC_ACK_DELIVERED
                                                                                   : TOPIC_ACK_ANY;
    /* A frame has all unsettled messages of its batch. Its ack set repeats the earlier acknowledgements,
     * which need not reach the leader again. */
    const int64_t left = find_bit(id, entry, entry.first, true);
    return left < entry.end && topic_consumer_holds(k->source, left) ? TOPIC_ACK_OWN : TOPIC_ACK_ANY;
}

/* Returns 0 or an error. `budget` limits the ranges of one command. */
static int acknowledge_id(struct consumer *k, const Pulsar__MessageId *id, bool is_cumulative, size_t *budget)
{
    const struct pulsar_entry entry = pulsar_entry_of_id(&k->topic, id);
    int64_t first = entry.first, end = find_bit(id, entry, first, true);
    if (is_cumulative)
        return topic_consumer_acknowledge(k->source, first, end, TOPIC_ACK_CUMULATIVE);
    const enum topic_ack kind = kind_of(k, id, entry);
    int status = 0;
    while (status == 0 && (first = find_bit(id, entry, first, false)) < entry.end) {
        if ((*budget)-- == 0)
            return ERR_TOO_LARGE;
        end = find_bit(id, entry, first, true);
        status = topic_consumer_got_intact(k->source, entry)
                     ? topic_consumer_acknowledge_intact(k->source, first, end)
                     : topic_consumer_acknowledge(k->source, first, end, kind);
        first = end;
    }
    return status;
}

const char *pulsar_acknowledge_ids(struct consumer *k, const Pulsar__Ack *ack, Pulsar__Code *code)
{
    size_t budget = IDS_MAX;
    int status = ack->n_ids <= (ack->is_cumulative ? 1 : IDS_MAX) ? 0 : ERR_TOO_LARGE;
    *code = PULSAR__CODE__NOT_ALLOWED;
    if (ack->has_transaction_low || ack->has_transaction_high)
        return "transactions are not supported; acknowledge without one";
    const char *rejection = NULL;
    for (size_t i = 0; i < ack->n_ids && status == 0; i++) {
        if (k->is_durable && pulsar_id_is_foreign(&k->topic, ack->ids[i], false))
            rejection = "the id is from another topic; acknowledge the message when it arrives again";
        else
            status = acknowledge_id(k, ack->ids[i], ack->is_cumulative, &budget);
    }
    if (status == 0)
        return rejection;
    *code = pulsar_code_of(status);
    return status == ERR_UNSUPPORTED ? "a shared subscription has no cumulative acknowledgement"
           : status == ERR_TOO_LARGE ? "the acknowledgement names too many messages"
                                     : "the consumer cannot take acknowledgements now; retry later";
}
