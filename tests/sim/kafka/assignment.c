/* Encodes and decodes the subscriptions and assignments of Kafka's consumer protocol. */
#include "tests/sim/kafka/assignment.h"

enum { PROTOCOL_VERSION = 1 };

static const char *name_of(const char *const *names, unsigned topic, char buffer[16])
{
    history_topic_name(topic, buffer);
    return names != NULL ? names[topic] : buffer;
}

static void put_topic_name(struct bytes *out, const char *const *names, unsigned topic)
{
    char buffer[16];
    const char *name = name_of(names, topic, buffer);
    bytes_put_u16(out, (uint16_t)strlen(name));
    bytes_append(out, name, strlen(name));
}

void model_subscription_encode(const char *const *names, struct bytes *out)
{
    bytes_put_u16(out, PROTOCOL_VERSION);
    bytes_put_u32(out, GROUP_TOPICS);
    for (unsigned t = 0; t < GROUP_TOPICS; t++)
        put_topic_name(out, names, t);
    bytes_put_u32(out, (uint32_t)KAFKA_NULL); /* There is no user data. */
    bytes_put_u32(out, 0);                    /* An eager member owns no partitions when it joins. */
}

void model_assignment_encode(const char *const *names, const struct model_assignment *a, struct bytes *out)
{
    bytes_put_u16(out, PROTOCOL_VERSION);
    bytes_put_u32(out, GROUP_TOPICS);
    for (unsigned t = 0; t < GROUP_TOPICS; t++) {
        put_topic_name(out, names, t);
        bytes_put_u32(out, (uint32_t)__builtin_popcount(a->partitions[t]));
        for (unsigned p = 0; p < HISTORY_PARTITIONS; p++)
            if ((a->partitions[t] >> p & 1) != 0)
                bytes_put_u32(out, p);
    }
    bytes_put_u32(out, sizeof(a->partition_counts));
    bytes_append(out, a->partition_counts, sizeof(a->partition_counts));
}

unsigned model_read_group_topic(const char *const *names, struct reader *r)
{
    uint16_t size = reader_u16(r);
    const struct kafka_string read = {(const char *)reader_bytes(r, size), size};
    for (unsigned t = 0; t < GROUP_TOPICS && !r->failed; t++) {
        char buffer[16];
        if (kafka_string_is(read, name_of(names, t, buffer)))
            return t;
    }
    return GROUP_TOPICS;
}

bool model_assignment_decode(const char *const *names, struct kafka_bytes bytes, struct model_assignment *a)
{
    struct reader r;
    memset(a, 0, sizeof(*a));
    if (bytes.size <= 0)
        return true;
    reader_init(&r, bytes.data, (size_t)bytes.size);
    if (reader_u16(&r) > PROTOCOL_VERSION)
        return false;
    for (uint32_t topics = reader_u32(&r); topics > 0 && !r.failed; topics--) {
        unsigned t = model_read_group_topic(names, &r);
        for (uint32_t left = reader_u32(&r); left > 0 && !r.failed; left--) {
            uint32_t partition = reader_u32(&r);
            if (t == GROUP_TOPICS || partition >= HISTORY_PARTITIONS)
                return false;
            a->partitions[t] |= 1u << partition;
        }
    }
    bool has_counts = reader_u32(&r) == sizeof(a->partition_counts);
    for (unsigned t = 0; t < GROUP_TOPICS; t++)
        a->partition_counts[t] = has_counts ? reader_u8(&r) : UINT8_MAX;
    return !r.failed && reader_left(&r) == 0;
}
