/* The inboxes of the cores, and the choice among them; see spread.h. */
#include "node/frontend/common/ports/spread.h"
#include "node/base/assert.h"
#include "node/config/listener.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>

enum {
    RETRY_MS = 1,
    DEAD_TICKS = 5000 / SPREAD_TICK_MS, /* See spread_has_stuck_core. */
    /* Clients connect as soon as the host is ready, and would stay away from a core that reported it late. */
    STARTING_RETRY_MS = 10,
};

struct arrival {
    struct list node;
    struct env_socket socket;
    uint64_t version; /* The host's newest at the accept. */
};

struct inbox {
    bool is_open;
    struct list arrivals;
    unsigned count;
    atomic_uint connections;
};

struct core {
    struct spread_member *member; /* NULL while the core does not run. */
    bool is_ready;
    bool is_posted;        /* The member's post is on its way. */
    unsigned missed_ticks; /* The ticks of core 0 since this core's last one. */
    _Atomic uint64_t version;
    struct inbox inboxes[LISTENERS_MAX];
};

struct spread {
    uint32_t core_count;
    pthread_mutex_t lock; /* Protects the following fields, except the atomic ones. */
    uint16_t numbers[LISTENERS_MAX];
    uint32_t next_core[LISTENERS_MAX];
    struct core cores[];
};

struct spread_port {
    struct spread_member *member;
    unsigned index;
    struct spread_sink sink;       /* Zeroed unless the port is open. */
    struct env_listener *listener; /* Only core 0 has one. */
    bool is_paused;
};

struct spread_member {
    struct spread_options options;
    struct spread *spread;
    struct core *core;
    struct spread_port ports[LISTENERS_MAX];
    struct list waits;
    struct env_post post;
    struct env_timer tick, retry;
    bool is_ready, has_been_ready;
    uint64_t target_version; /* The host's newest version when this core last reached its target. */
    unsigned ticks_behind;
    void (*left)(void *data);
    void *left_data;
};

struct spread *spread_create(uint32_t core_count)
{
    struct spread *s = memory_zalloc(sizeof *s + core_count * sizeof s->cores[0]);
    s->core_count = core_count;
    pthread_mutex_init(&s->lock, NULL);
    for (uint32_t core = 0; core < core_count; core++)
        for (unsigned i = 0; i < LISTENERS_MAX; i++)
            list_init(&s->cores[core].inboxes[i].arrivals);
    return s;
}

void spread_destroy(struct spread *s)
{
    pthread_mutex_destroy(&s->lock);
    free(s);
}

bool spread_has_stuck_core(struct spread *s, uint32_t *core)
{
    pthread_mutex_lock(&s->lock);
    *core = 0;
    while (*core < s->core_count &&
           (s->cores[*core].member == NULL || s->cores[*core].missed_ticks < DEAD_TICKS))
        ++*core;
    pthread_mutex_unlock(&s->lock);
    return *core < s->core_count;
}

/* ---- metadata ---- */

static uint64_t own_version(const struct spread_member *m)
{
    return m->options.metadata_version(m->options.data);
}

static uint64_t newest_version(const struct spread *s)
{
    uint64_t version = 0;
    for (uint32_t core = 0; core < s->core_count; core++)
        version = max_u64(version, s->cores[core].version);
    return version;
}

/* Returns the highest version for which nothing has to wait. */
static uint64_t admitted_version(const struct spread_member *m)
{
    uint64_t version = own_version(m);
    return m->is_ready && version < newest_version(m->spread) ? version : UINT64_MAX;
}

void spread_note_response(struct spread_member *m)
{
    uint64_t version = own_version(m);
    if (m->core->version != version)
        m->core->version = version;
}

/* ---- choosing a core ---- */

static void on_post(struct env_post *post);

static unsigned load_of(const struct inbox *inbox)
{
    return inbox->connections + inbox->count;
}

/* Returns NULL if not even core 0 has the port open. Requires the lock. */
static struct core *choose(struct spread *s, unsigned index)
{
    struct core *best = NULL;
    for (uint32_t i = 0; i < s->core_count; i++) {
        struct core *c = &s->cores[(s->next_core[index] + i) % s->core_count];
        if (c->inboxes[index].is_open && c->is_ready && c->missed_ticks < SPREAD_STUCK_TICKS &&
            (best == NULL || load_of(&c->inboxes[index]) < load_of(&best->inboxes[index])))
            best = c;
    }
    return best == NULL && s->cores[0].inboxes[index].is_open ? &s->cores[0] : best;
}

static void dispatch(struct spread_port *port, struct arrival *arrival)
{
    struct spread *s = port->member->spread;
    pthread_mutex_lock(&s->lock);
    struct core *c = choose(s, port->index);
    if (c != NULL) {
        s->next_core[port->index] = (uint32_t)(c - s->cores) + 1;
        list_push(&c->inboxes[port->index].arrivals, &arrival->node);
        c->inboxes[port->index].count++;
        if (!c->is_posted)
            env_post(c->member->options.env, &c->member->post, on_post);
        c->is_posted = true;
    }
    pthread_mutex_unlock(&s->lock);
    if (c != NULL)
        return;
    struct env_stream *stream;
    if (env_socket_attach(port->member->options.env, arrival->socket, &stream) == 0)
        env_stream_close(stream, NULL, NULL);
    free(arrival);
}

/* Returns the oldest arrival, unless there is none or it needs a higher version. Requires the lock. */
static struct arrival *take_arrival(struct inbox *inbox, uint64_t version)
{
    struct arrival *first =
        inbox->count > 0 ? LIST_ITEM(list_first(&inbox->arrivals), struct arrival, node) : NULL;
    if (first == NULL || first->version > version)
        return NULL;
    list_remove(&first->node);
    inbox->count--;
    return first;
}

/* Dispatches the arrivals again that `from` has not taken. */
static void redirect(struct spread_port *port, struct core *from)
{
    struct spread *s = port->member->spread;
    struct inbox *inbox = &from->inboxes[port->index];
    struct list taken;
    pthread_mutex_lock(&s->lock);
    list_move(&inbox->arrivals, &taken);
    inbox->count = 0;
    pthread_mutex_unlock(&s->lock);
    while (!list_empty(&taken)) {
        struct arrival *arrival = LIST_ITEM(list_first(&taken), struct arrival, node);
        list_remove(&arrival->node);
        dispatch(port, arrival);
    }
}

/* ---- accepting, on core 0 ---- */

static void on_retry(struct env_timer *timer);

static void retry_after(struct spread_member *m, uint64_t delay_ms)
{
    env_timer_start(m->options.env, &m->retry, delay_ms * NS_PER_MS, on_retry);
}

/* Waits for the chosen core instead of skipping it, or a burst would go to the core that runs first. */
static void limit_accepting(struct spread_port *port)
{
    struct spread *s = port->member->spread;
    pthread_mutex_lock(&s->lock);
    bool is_full = choose(s, port->index)->inboxes[port->index].count >= SPREAD_INBOX_MAX;
    pthread_mutex_unlock(&s->lock);
    if (is_full != port->is_paused)
        env_listener_pause(port->listener, is_full);
    port->is_paused = is_full;
}

static void on_accept(void *data, struct env_stream *stream)
{
    struct spread_port *port = data;
    struct env_socket socket;
    if (env_stream_detach(stream, &socket) != 0)
        return;
    struct arrival *arrival = memory_alloc(sizeof *arrival);
    *arrival = (struct arrival){.socket = socket, .version = newest_version(port->member->spread)};
    dispatch(port, arrival);
    limit_accepting(port);
    if (port->is_paused)
        retry_after(port->member, RETRY_MS);
}

/* Ticks are counted instead of time, so a pause of the whole process makes no core look stuck. */
static void watch_cores(struct spread_member *m)
{
    struct spread *s = m->spread;
    for (struct core *c = s->cores + 1; c < s->cores + s->core_count; c++) {
        pthread_mutex_lock(&s->lock);
        bool has_stuck = c->missed_ticks < DEAD_TICKS && ++c->missed_ticks == SPREAD_STUCK_TICKS;
        pthread_mutex_unlock(&s->lock);
        for (unsigned i = 0; has_stuck && i < LISTENERS_MAX; i++)
            redirect(&m->ports[i], c);
    }
}

/* ---- receiving ---- */

/* Returns true if arrivals remain. */
static bool empty_inbox(struct spread_port *port)
{
    struct spread_member *m = port->member;
    struct inbox *inbox = &m->core->inboxes[port->index];
    for (;;) {
        bool has_room = port->sink.has_room == NULL || port->sink.has_room(port->sink.data);
        pthread_mutex_lock(&m->spread->lock);
        struct arrival *arrival = has_room ? take_arrival(inbox, admitted_version(m)) : NULL;
        bool has_more = inbox->count > 0;
        if (arrival != NULL)
            inbox->connections++; /* Until the sink reports its count. */
        pthread_mutex_unlock(&m->spread->lock);
        if (arrival == NULL)
            return has_more;
        port->sink.accept(port->sink.data, arrival->socket);
        free(arrival);
    }
}

static void end_waits(struct spread_member *m)
{
    while (!list_empty(&m->waits)) {
        struct spread_wait *wait = LIST_ITEM(list_first(&m->waits), struct spread_wait, node);
        if (wait->version > admitted_version(m))
            return;
        list_remove(&wait->node);
        wait->cb(wait);
    }
}

/* Polls the conditions that it waits for, because such waits are rare and brief. */
static void make_progress(struct spread_member *m)
{
    bool is_waiting = false;
    for (struct spread_port *port = m->ports; port < m->ports + LISTENERS_MAX; port++) {
        if (port->sink.accept != NULL)
            is_waiting |= empty_inbox(port);
        if (port->is_paused)
            limit_accepting(port);
        is_waiting |= port->is_paused;
    }
    end_waits(m);
    if (is_waiting || !list_empty(&m->waits))
        retry_after(m, RETRY_MS);
    else if (!m->has_been_ready)
        retry_after(m, STARTING_RETRY_MS);
}

static void report_state(struct spread_member *m)
{
    m->is_ready = m->options.is_ready(m->options.data) && m->ticks_behind < SPREAD_STUCK_TICKS;
    m->has_been_ready |= m->is_ready;
    pthread_mutex_lock(&m->spread->lock);
    m->core->is_ready = m->is_ready;
    m->core->missed_ticks = 0;
    pthread_mutex_unlock(&m->spread->lock);
}

static void on_retry(struct env_timer *timer)
{
    struct spread_member *m = container_of(timer, struct spread_member, retry);
    report_state(m);
    make_progress(m);
}

static void on_tick(struct env_timer *timer)
{
    struct spread_member *m = container_of(timer, struct spread_member, tick);
    uint64_t newest = newest_version(m->spread); /* It falls after a restore. */
    if (own_version(m) >= min_u64(m->target_version, newest)) {
        m->target_version = newest;
        m->ticks_behind = 0;
    } else if (m->ticks_behind < SPREAD_STUCK_TICKS) {
        m->ticks_behind++;
    }
    report_state(m);
    if (m->options.core == 0)
        watch_cores(m);
    env_timer_start(m->options.env, timer, SPREAD_TICK_MS * NS_PER_MS, on_tick);
}

static void on_post(struct env_post *post)
{
    struct spread_member *m = container_of(post, struct spread_member, post);
    pthread_mutex_lock(&m->spread->lock);
    m->core->is_posted = false;
    pthread_mutex_unlock(&m->spread->lock);
    if (m->left != NULL)
        spread_leave(m, m->left, m->left_data);
    else
        make_progress(m);
}

bool spread_await_metadata(struct spread_member *m, struct spread_wait *wait,
                           void (*cb)(struct spread_wait *wait))
{
    *wait = (struct spread_wait){.version = newest_version(m->spread), .cb = cb};
    if (wait->version <= admitted_version(m))
        return false;
    if (list_empty(&m->waits))
        retry_after(m, RETRY_MS);
    list_push(&m->waits, &wait->node);
    return true;
}

/* ---- ports and members ---- */

int spread_open(struct spread_member *m, unsigned index, const char *host, uint16_t *number,
                const struct spread_sink *sink, struct spread_port **opened)
{
    struct spread *s = m->spread;
    struct spread_port *port = &m->ports[index];
    if (m->options.core == 0) {
        int rv = env_listen(m->options.env, host, *number, &port->listener, on_accept, port);
        if (rv != 0)
            return rv;
        if (sink->awaits_input)
            env_listener_await_input(port->listener);
    }
    port->sink = *sink;
    spread_set_connections(port, 0);
    pthread_mutex_lock(&s->lock);
    if (port->listener != NULL)
        s->numbers[index] = env_listener_port(port->listener);
    *number = s->numbers[index];
    m->core->inboxes[index].is_open = true;
    pthread_mutex_unlock(&s->lock);
    *opened = port;
    return 0;
}

void spread_close(struct spread_port *port)
{
    struct spread_member *m = port->member;
    if (port->listener != NULL)
        env_listener_close(port->listener);
    port->listener = NULL;
    port->is_paused = false;
    port->sink = (struct spread_sink){0};
    pthread_mutex_lock(&m->spread->lock);
    m->core->inboxes[port->index].is_open = false;
    pthread_mutex_unlock(&m->spread->lock);
    redirect(port, m->core);
}

void spread_set_connections(struct spread_port *port, unsigned count)
{
    port->member->core->inboxes[port->index].connections = count;
}

struct spread_member *spread_join(const struct spread_options *options)
{
    struct spread_member *m = memory_zalloc(sizeof *m);
    ASSERT(options->core < options->spread->core_count);
    m->options = *options;
    m->spread = options->spread;
    m->core = &m->spread->cores[options->core];
    list_init(&m->waits);
    for (unsigned i = 0; i < LISTENERS_MAX; i++)
        m->ports[i] = (struct spread_port){.member = m, .index = i};
    pthread_mutex_lock(&m->spread->lock);
    m->core->member = m;
    m->core->missed_ticks = 0;
    pthread_mutex_unlock(&m->spread->lock);
    env_timer_start(options->env, &m->tick, SPREAD_TICK_MS * NS_PER_MS, on_tick);
    retry_after(m, STARTING_RETRY_MS);
    return m;
}

void spread_leave(struct spread_member *m, void (*left)(void *data), void *data)
{
    ASSERT(list_empty(&m->waits));
    env_timer_stop(m->options.env, &m->tick);
    env_timer_stop(m->options.env, &m->retry);
    m->left = left;
    m->left_data = data;
    m->core->version = 0;
    pthread_mutex_lock(&m->spread->lock);
    m->core->member = NULL;
    m->core->is_ready = false;
    bool is_posted = m->core->is_posted;
    pthread_mutex_unlock(&m->spread->lock);
    if (is_posted)
        return; /* on_post calls this again. */
    free(m);
    left(data);
}
