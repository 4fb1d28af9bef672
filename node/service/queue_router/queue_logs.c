#include "node/service/queue_router/queue_logs.h"

bool queue_logs_add(struct queue_logs *logs, const struct metadata *m, const struct queue_meta *q,
                    struct queue_log_ref *added)
{
    uint32_t partitions = logs->count - logs->has_inbox;
    if (partitions < (logs->has_partition ? 1 : queue_partition_count(m, q))) {
        uint32_t partition = logs->partition + partitions;
        *added = (struct queue_log_ref){queue_log_id(m, q, partition), partition, 0};
    } else if (q->inbox != NULL && !logs->has_inbox && logs->partition == 0) {
        *added = (struct queue_log_ref){queue_input_log_id(m, q, 0), 0, INBOX_FIRST_OFFSET};
        logs->has_inbox = true;
        logs->inbox_index = logs->count;
    } else {
        return false;
    }
    logs->count++;
    return true;
}

bool queue_logs_find(const struct queue_logs *logs, uint32_t partition, int64_t offset, uint32_t *index)
{
    if (partition == 0 && offset >= INBOX_FIRST_OFFSET) {
        *index = logs->inbox_index;
        return logs->has_inbox;
    }
    uint32_t position = partition - logs->partition;
    *index = position + (logs->has_inbox && position >= logs->inbox_index);
    return position < logs->count - logs->has_inbox;
}
