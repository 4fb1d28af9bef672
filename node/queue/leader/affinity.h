/* Key affinity decides which holder may lease a message that has a key. It is in effect for all holders while
 * the queue's setting, or one of its consumers, asks for it. Each lease then records its key, so a key never
 * has leases at two holders. Consumers with different selectors divide the keys separately. */
#ifndef QUEUE_LEADER_AFFINITY_H
#define QUEUE_LEADER_AFFINITY_H

#include "node/queue/leader/backlog.h"
#include "node/queue/leader/holders.h"

/* Returns the record's key hash, or 0 if it has no key or no affinity is in effect. Under RULE_KEEPS_BATCHES,
 * a batch then takes the place of the key. */
static inline uint64_t affinity_key(const struct served_queue *q, const struct cached_record *record)
{
    if (q->holders->affinity != KEY_AFFINITY_NONE && record->facts.key_hash != 0)
        return record->facts.key_hash;
    if (record->facts.batch_position == 0 || !served_queue_has(q, RULE_KEEPS_BATCHES) ||
        owner_is_single_active(q))
        return 0;
    return (uint64_t)(record->run.first_offset - record->facts.batch_position) + 2;
}

/* Returns the holder that must get the message, which is `h` if any may. The result has the selector of `h`,
 * or is in its grace period. Returns NULL while the message must wait for the end of a lease or of a
 * back-off.
 */
struct holder *affinity_target(const struct served_queue *q, struct holder *h,
                               const struct cached_record *record, int64_t offset);
/* Returns true if the head of the queue may overtake an earlier message of its key. A search, which goes by
 * offset, must then choose the message. */
bool affinity_may_overtake(const struct served_queue *q, const struct run *head);
/* Returns false if the run may overtake, or if its key belongs to a consumer or has another lease. */
bool affinity_allows_take(const struct served_queue *q, const struct run *run);
void affinity_note_lease(struct served_queue *q, const struct holder *h, const struct range *lease);
/* Applies HEADER_ENDS_KEY after the lease of its message. The key's next message is like the first of a new
 * key, and does not wait for the present leases. */
void affinity_end_key(struct served_queue *q, const struct holder *h, uint64_t key);

/* Returns true if the run has a key, and affinity_record_keys must precede its lease. */
bool affinity_lacks_keys(const struct served_queue *q, const struct run *run);
/* Adds the keys to the leases that began without affinity, which invalidates any run. Returns false if the
 * step must wait. */
bool affinity_record_keys(struct served_queue *q);

/* Makes the holder a member, or changes its terms. */
void affinity_join(struct served_queue *q, struct holder *h, enum key_affinity affinity, uint64_t scope);
/* Releases the holder's keys. It need not be a member. */
void affinity_leave(struct served_queue *q, struct holder *h);
/* Makes the holder a member because of one of the assignments from an earlier term. */
void affinity_inherit(struct holders *hs, struct holder *h, const struct range *assignment);
/* Applies a change of the setting. */
void affinity_update(struct served_queue *q);

#endif
