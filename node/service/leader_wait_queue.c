#include "node/service/leader_wait_queue.h"
#include "node/base/assert.h"
#include "node/base/hash.h"
#include "node/base/memory.h"
#include "proto/error.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum { LINES_PER_LOOK = 64, LOOK_MAX_MS = 50 };

/* Those who wait for one partition, in order of arrival. */
struct parking_line {
    uint64_t group_id;
    struct queue waiting;
    struct queue news; /* in parking_news, while its leader has changed and it has not been looked at */
    UT_hash_handle hh;
};

static struct parking_line *find_line(const struct server *s, uint64_t group_id)
{
    struct parking_line *line;
    HASH_FIND(hh, s->parking_lines, &group_id, sizeof(group_id), line);
    return line;
}

static struct parking_line *add_line(struct server *s, uint64_t group_id)
{
    struct parking_line *line = memory_zalloc(sizeof(*line));
    line->group_id = group_id;
    queue_init(&line->waiting);
    queue_init(&line->news);
    HASH_ADD(hh, s->parking_lines, group_id, sizeof(line->group_id), line);
    return line;
}

static bool is_behind(const struct parking_line *line, const struct parked *p)
{
    return !queue_empty(&line->waiting) &&
           QUEUE_ENTRY(queue_first(&line->waiting), struct parked, node)->sequence < p->sequence;
}

void parking_arrive(struct server *s, struct parked *p, void (*again)(struct parked *p))
{
    p->sequence = s->next_sequence++;
    p->since_ns = env_clock_ns(s->env);
    p->again = again;
}

bool parking_must_follow(const struct server *s, const struct parked *p, uint64_t group_id)
{
    const struct parking_line *line = find_line(s, group_id);
    return line != NULL && is_behind(line, p);
}

bool parking_may_help(const struct server *s, const struct parked *p, int error, uint64_t group_id)
{
    if (error != ERR_NOT_LEADER && error != ERR_LEADER_NOT_AVAILABLE)
        return false;
    if (s->draining || env_clock_ns(s->env) - p->since_ns >= PARKING_MAX_MS * NS_PER_MS)
        return false;
    int32_t epoch;
    uint32_t leader = cluster_leader(s->cluster, group_id, &epoch);
    return leader == 0 || leader == cluster_self(s->cluster);
}

/* In order of arrival: one that must wait on is in the list again before the next is looked at. One that
 * would only queue up behind it is not asked. */
static void look_at_line(struct parking_line *line)
{
    struct queue waiting;
    queue_move(&line->waiting, &waiting);
    while (!queue_empty(&waiting)) {
        struct parked *p = QUEUE_ENTRY(queue_first(&waiting), struct parked, node);
        queue_remove(&p->node);
        if (!p->out_of_turn && is_behind(line, p))
            queue_push(&line->waiting, &p->node);
        else
            p->again(p);
    }
}

static void drop_empty_lines(struct server *s)
{
    struct parking_line *line, *next;
    HASH_ITER (hh, s->parking_lines, line, next) {
        if (!queue_empty(&line->waiting))
            continue;
        queue_remove(&line->news);
        HASH_DEL(s->parking_lines, line);
        free(line);
    }
}

/* After a node's death a thousand wait, and the loop is needed for their elections. */
static uint64_t look_interval_ns(const struct server *s)
{
    uint64_t ms = PARKING_LOOK_MS * (1 + (uint64_t)HASH_COUNT(s->parking_lines) / LINES_PER_LOOK);
    return (ms < LOOK_MAX_MS ? ms : LOOK_MAX_MS) * NS_PER_MS;
}

/* For what nobody tells: time that is up, a hand-over that was given up. Who is asked may end any other
 * request: no line goes before all have been looked at. */
static void on_timer(struct env_timer *timer)
{
    struct server *s = container_of(timer, struct server, parking_timer);
    for (struct parking_line *line = s->parking_lines; line != NULL; line = line->hh.next)
        look_at_line(line);
    drop_empty_lines(s);
    if (s->parking_lines != NULL)
        env_timer_start(s->env, timer, look_interval_ns(s), on_timer);
}

static void on_news(struct env_task *task)
{
    struct server *s = container_of(task, struct server, parking_task);
    while (!queue_empty(&s->parking_news)) {
        struct parking_line *line = QUEUE_ENTRY(queue_first(&s->parking_news), struct parking_line, news);
        queue_remove(&line->news);
        look_at_line(line);
    }
}

void parking_look_soon(struct server *s, uint64_t group_id)
{
    struct parking_line *line = find_line(s, group_id);
    if (line == NULL || !queue_empty(&line->news))
        return;
    queue_push(&s->parking_news, &line->news);
    env_defer(s->env, &s->parking_task, on_news);
}

/* A produce may come back from the partition after later ones have been parked. */
void parking_add(struct server *s, struct parked *p, uint64_t group_id)
{
    struct parking_line *line = find_line(s, group_id);
    if (line == NULL)
        line = add_line(s, group_id);
    s->counters.parked++;
    struct queue *before = queue_last(&line->waiting);
    while (before != &line->waiting && QUEUE_ENTRY(before, struct parked, node)->sequence > p->sequence)
        before = before->prev;
    queue_push_front(before, &p->node);
    if (!env_timer_running(&s->parking_timer))
        env_timer_start(s->env, &s->parking_timer, PARKING_LOOK_MS * NS_PER_MS, on_timer);
}

void parking_remove(struct parked *p)
{
    queue_remove(&p->node);
}

void parking_close(struct server *s)
{
    drop_empty_lines(s);
    ASSERT(s->parking_lines == NULL);
    env_timer_stop(s->env, &s->parking_timer);
    env_task_cancel(s->env, &s->parking_task);
}
