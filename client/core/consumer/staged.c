/* Stages, settles and rewinds a consumer's offsets for transactions; see staged.h. */
#include "client/core/consumer/staged.h"
#include "client/core/consumer/member.h"
#include "proto/util/memory.h"

const char *core_consumer_group(const struct core_consumer *consumer)
{
    return consumer->settings.group;
}

bool core_consumer_has_batches_out(struct core_consumer *consumer)
{
    return inbox_has_batches_out(consumer->inbox);
}

struct staging {
    Flotilla__CommitOffsetsRequest request;
    Flotilla__CommitOffset *offsets; /* Has space for every partition of the consumer. */
};

static void add_offset(void *data, void *owner, int64_t offset)
{
    struct staging *s = data;
    struct core_consumer_partition *p = owner;
    Flotilla__CommitOffset *o = &s->offsets[s->request.n_offsets];

    flotilla__commit_offset__init(o);
    o->topic_id = (ProtobufCBinaryData){CORE_TOPIC_ID_SIZE, p->log_id};
    o->partition = p->index;
    o->offset = offset;
    o->leader_epoch = -1;
    s->request.offsets[s->request.n_offsets++] = o;
}

bool core_consumer_stage(struct core_consumer *consumer, const Flotilla__CommitOffsetsRequest *request,
                         struct bytes *out)
{
    struct staging s = {*request, memory_zalloc((consumer->partition_count + 1) * sizeof(*s.offsets))};
    const ProtobufCMessage *m = &s.request.base;

    s.request.offsets = memory_zalloc((consumer->partition_count + 1) * sizeof(*s.request.offsets));
    s.request.group = consumer->settings.group;
    s.request.member_id = (char *)core_member_id(consumer->member);
    s.request.member_epoch = core_member_epoch(consumer->member);
    bool is_contiguous = inbox_stage(consumer->inbox, add_offset, &s);
    if (s.request.n_offsets > 0)
        protobuf_c_message_pack(m, bytes_extend(out, protobuf_c_message_get_packed_size(m)));
    free(s.request.offsets);
    free(s.offsets);
    return is_contiguous;
}

bool core_consumer_has_loss(struct core_consumer *consumer)
{
    return inbox_has_loss(consumer->inbox);
}

void core_consumer_settle(struct core_consumer *consumer)
{
    inbox_settle(consumer->inbox);
    core_member_wake(consumer->member);
}

void core_consumer_abandon(struct core_consumer *consumer, bool may_have_committed)
{
    for (uint64_t i = 0; i < consumer->partition_count; i++) {
        struct core_consumer_partition *p = consumer->partitions[i];
        int64_t offset = inbox_partition_unsettled_from(consumer->inbox, p->shared);
        if (offset < 0)
            continue;
        if (p->hold == HOLD_REVOKING)
            core_consumer_partition_end(p);
        else if (may_have_committed)
            core_consumer_partition_begin(p, FLOTILLA_START_COMMITTED, 0);
        else
            core_consumer_partition_rewind(p, offset);
    }
    inbox_clear_loss(consumer->inbox);
    core_member_wake(consumer->member);
}

void core_consumer_rewind(struct core_consumer *consumer)
{
    core_consumer_abandon(consumer, false);
}

void core_consumer_watch_destruction(struct core_consumer *consumer,
                                     void (*cb)(struct core *core, const struct core_consumer *consumer))
{
    consumer->on_destroy = cb;
}
