#include "node/partition/cleaner_access.h"

#include "node/partition/internal.h"

const struct broker_options *broker_options_of(const struct broker *b)
{
    return &b->options;
}

struct cluster *broker_cluster(const struct broker *b)
{
    return b->cluster;
}

struct journal *partition_journal(const struct partition *p)
{
    return p->broker->options.journal;
}

const struct cleaner_replica *partition_cleaner(const struct partition *p)
{
    return &p->cleaner;
}

struct cleaner_replica *partition_modify_cleaner(struct partition *p)
{
    return &p->cleaner;
}

const struct removals *partition_removals(const struct partition *p)
{
    return &p->removals;
}

struct removals *partition_modify_removals(struct partition *p)
{
    return &p->removals;
}

bool partition_is_open(const struct partition *p)
{
    return partition_is_running(p);
}

bool partition_has_remote_log(const struct partition *p)
{
    return !remote_log_is_empty(&p->tiering.log);
}

bool partition_is_moving_start(const struct partition *p)
{
    return p->start_is_proposed;
}

int64_t partition_logged_start_offset(const struct partition *p)
{
    return p->start_offset;
}

bool partition_erase_index(struct partition *p, bool may_delay)
{
    return p->extension == NULL || p->extension->erase_index(p->extension_state, may_delay);
}

bool broker_has_leftovers(const struct broker *b)
{
    return b->has_leftovers;
}

void partition_note_compacted(struct partition *p)
{
    if (p->extension != NULL)
        p->extension->compacted(p->extension_state);
}
