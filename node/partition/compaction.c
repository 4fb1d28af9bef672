/* Applies COMPACT commands, and converts their state to and from the snapshot. */
#include "node/partition/compaction.h"

#include "node/consensus/raft_group.h"
#include "proto/error.h"

struct compaction compaction_in_term(const struct compaction *c, uint64_t term)
{
    if (term < c->term + RAFT_GROUP_TAKEOVER_TERM_GAP)
        return *c;
    return (struct compaction){.target_offset = c->target_offset, .term = c->term};
}

int64_t compaction_checkpoint_offset(const struct compaction *c)
{
    return c->checkpoint_count > 0 ? c->checkpoints[c->checkpoint_count - 1].offset : c->horizon_offset;
}

static bool add_checkpoint(struct compaction *c, int64_t offset, int64_t time_ms)
{
    if (c->checkpoint_count == COMPACTION_CHECKPOINTS_MAX || offset <= compaction_checkpoint_offset(c) ||
        offset > c->target_offset || time_ms < 0)
        return false;
    c->checkpoints[c->checkpoint_count++] = (struct compaction_checkpoint){offset, time_ms};
    return true;
}

/* Sets both offsets, and keeps only the checkpoints between them. */
static void set_offsets(struct compaction *c, int64_t target_offset, int64_t horizon_offset)
{
    const struct compaction old = *c;
    *c = (struct compaction){
        .target_offset = target_offset, .horizon_offset = horizon_offset, .term = old.term};
    for (unsigned i = 0; i < old.checkpoint_count; i++)
        add_checkpoint(c, old.checkpoints[i].offset, old.checkpoints[i].time_ms);
}

void compaction_apply(struct compaction *c, const struct batch_compact *command)
{
    *c = compaction_in_term(c, command->term);
    c->term = command->term;
    set_offsets(c, command->target_offset > c->target_offset ? command->target_offset : c->target_offset,
                command->horizon_offset > c->horizon_offset ? command->horizon_offset : c->horizon_offset);
    add_checkpoint(c, command->checkpoint_offset, command->time_ms);
}

void compaction_truncate(struct compaction *c, int64_t end_offset)
{
    set_offsets(c, c->target_offset < end_offset ? c->target_offset : end_offset,
                c->horizon_offset < end_offset ? c->horizon_offset : end_offset);
}

Flotilla__CompactionState *compaction_encode(const struct compaction *c, struct compaction_encoder *e)
{
    if (c->target_offset == 0)
        return NULL;
    for (unsigned i = 0; i < c->checkpoint_count; i++) {
        e->offsets[i] = c->checkpoints[i].offset;
        e->times_ms[i] = c->checkpoints[i].time_ms;
    }
    flotilla__compaction_state__init(&e->message);
    e->message.target_offset = c->target_offset;
    e->message.horizon_offset = c->horizon_offset;
    e->message.term = c->term;
    e->message.checkpoint_offsets = e->offsets;
    e->message.checkpoint_times_ms = e->times_ms;
    e->message.n_checkpoint_offsets = e->message.n_checkpoint_times_ms = c->checkpoint_count;
    return &e->message;
}

int compaction_decode(struct compaction *c, const Flotilla__CompactionState *message)
{
    *c = (struct compaction){0};
    if (message == NULL)
        return 0;
    if (message->horizon_offset < 0 || message->horizon_offset > message->target_offset ||
        message->n_checkpoint_offsets != message->n_checkpoint_times_ms)
        return ERR_CORRUPT;
    c->term = message->term;
    set_offsets(c, message->target_offset, message->horizon_offset);
    for (size_t i = 0; i < message->n_checkpoint_offsets; i++)
        if (!add_checkpoint(c, message->checkpoint_offsets[i], message->checkpoint_times_ms[i]))
            return ERR_CORRUPT;
    return 0;
}
