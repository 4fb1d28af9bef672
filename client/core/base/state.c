/* Implements the client core's lifecycle, work queue, retry backoff and error classification. */
#include "client/core/base/state.h"
#include "proto/bytes.h"
#include "proto/util/memory.h"
#include <stdarg.h>

enum {
    ARENA_LIMIT = 64 * 1024 * 1024,
    STATUS_TAG = 1 << 3 | 2, /* The protobuf tag of field 1, which is the Status in every response. */
};

static uint64_t statistics_interval(const struct core *core)
{
    return (uint64_t)core->settings.statistics_interval_ms * CORE_MS;
}

static void on_statistics_timer(struct core *core, struct core_timer *timer)
{
    struct flotilla_statistics now;

    core_statistics(core, &now);
    core->settings.statistics_cb(core->settings.statistics_data, &now);
    core_timer_set(&core->timers, timer, core->now + statistics_interval(core));
}

static void on_wake_timer(struct core *core, struct core_timer *timer)
{
    (void)timer;
    core_wake_all(core);
}

void core_statistics(const struct core *core, struct flotilla_statistics *out)
{
    *out = core->totals;
    for (uint32_t i = 0; i < core->endpoint_count; i++) {
        out->connections += core->endpoints[i]->state == ENDPOINT_READY;
        out->requests_waiting += core->endpoints[i]->outstanding;
    }
}

struct core *core_create_base(const struct client_settings *settings, const struct core_io *io,
                              const struct core_feature *const *features, uint64_t seed, uint64_t now_ns)
{
    struct core *core = memory_zalloc(sizeof(*core));

    core->settings = *settings;
    core->io = *io;
    core->features = features;
    core->random = seed;
    core->now = now_ns;
    arena_init(&core->arena, ARENA_LIMIT);
    TAILQ_INIT(&core->work);
    TAILQ_INIT(&core->calls);
    TAILQ_INIT(&core->producers);
    TAILQ_INIT(&core->consumers);
    TAILQ_INIT(&core->streams);
    core_metadata_init(core);
    core->wake_timer.cb = on_wake_timer;
    core->statistics_timer.cb = on_statistics_timer;
    if (settings->statistics_cb != NULL)
        core_timer_set(&core->timers, &core->statistics_timer, now_ns + statistics_interval(core));
    return core;
}

void core_destroy(struct core *core)
{
    core_calls_cancel(core);
    core_metadata_close(core);
    for (uint32_t i = 0; i < core->endpoint_count; i++) {
        core_endpoint_close(core->endpoints[i]);
        free(core->endpoints[i]);
    }
    core_timer_clear(&core->timers, &core->statistics_timer);
    core_timer_clear(&core->timers, &core->wake_timer);
    timer_heap_close(&core->timers);
    arena_close(&core->arena);
    client_security_wipe(&core->security);
    explicit_bzero(&core->key_cache, sizeof(core->key_cache));
    free(core);
}

bool core_add_bootstrap(struct core *core, const char *host, uint16_t port)
{
    if (core->endpoint_count == CORE_MAX_CONNECTIONS || strlen(host) >= sizeof(core->endpoints[0]->host))
        return false;
    struct core_endpoint *e = memory_zalloc(sizeof(*e));
    core_endpoint_init(core, e, host, port, 0);
    return true;
}

void core_set_security(struct core *core, const struct client_security *security)
{
    core->security = *security;
}

void core_stop(struct core *core)
{
    core->stopping = true;
    core_calls_cancel(core);
}

const struct client_settings *core_settings(const struct core *core)
{
    return &core->settings;
}

/* Returns the next pseudo-random number of splitmix64 (Steele, Lea, Flood). */
uint64_t core_random(struct core *core)
{
    uint64_t z = core->random += 0x9e3779b97f4a7c15u;

    z = (z ^ (z >> 30)) * 0xbf58476d1ce4e5b9u;
    z = (z ^ (z >> 27)) * 0x94d049bb133111ebu;
    return z ^ (z >> 31);
}

void core_log(struct core *core, enum flotilla_log_level level, const char *format, ...)
{
    char message[2 * CORE_MESSAGE_SIZE];
    va_list arguments;

    if (core->settings.log_cb == NULL)
        return;
    va_start(arguments, format);
    vsnprintf(message, sizeof(message), format, arguments);
    va_end(arguments);
    core->settings.log_cb(core->settings.log_data, level, message);
}

/* Subtracts a random jitter of up to one eighth, so clients do not retry in lockstep. */
uint64_t core_backoff_ns(struct core *core, uint64_t failing_since_ns)
{
    uint64_t pause = (core->now - failing_since_ns) / 4;

    if (pause < CORE_BACKOFF_MIN_MS * CORE_MS)
        pause = CORE_BACKOFF_MIN_MS * CORE_MS;
    if (pause > CORE_BACKOFF_MAX_MS * CORE_MS)
        pause = CORE_BACKOFF_MAX_MS * CORE_MS;
    return pause - core_random(core) % (pause / 8);
}

/* ---- work queue ---- */

void core_work_queue(struct core *core, struct core_work *work)
{
    if (work->queued)
        return;
    work->queued = true;
    TAILQ_INSERT_TAIL(&core->work, work, link);
}

void core_work_cancel(struct core *core, struct core_work *work)
{
    if (!work->queued)
        return;
    work->queued = false;
    TAILQ_REMOVE(&core->work, work, link);
}

void core_wake_all(struct core *core)
{
    core_calls_wake(core);
    for (const struct core_feature *const *feature = core->features; *feature != NULL; feature++)
        (*feature)->wake(core);
}

void core_wake_after_denial(struct core *core)
{
    if (core->wake_timer.slot.position == 0)
        core_timer_set(&core->timers, &core->wake_timer, core->now + CORE_DENIAL_MS * CORE_MS);
}

static void announce_output(struct core *core)
{
    for (uint32_t i = 0; i < core->endpoint_count; i++) {
        struct core_endpoint *e = core->endpoints[i];
        if (!e->has_output)
            continue;
        e->has_output = false;
        core->io.output(core->io.data, e->number);
    }
}

/* Runs all queued work and then notifies the driver of new output. Every input to the core ends with this
 * call. */
void core_run(struct core *core)
{
    struct core_work *work;

    while ((work = TAILQ_FIRST(&core->work)) != NULL) {
        core_work_cancel(core, work);
        work->run(core, work);
    }
    announce_output(core);
}

void core_advance(struct core *core, uint64_t now_ns)
{
    if (now_ns > core->now)
        core->now = now_ns;
    for (struct heap_timer *slot; (slot = timer_heap_pop(&core->timers, core->now, UINT64_MAX)) != NULL;) {
        struct core_timer *timer = container_of(slot, struct core_timer, slot);
        timer->cb(core, timer);
    }
    core_run(core);
}

uint64_t core_deadline(const struct core *core)
{
    return timer_heap_next(&core->timers);
}

/* ---- errors ---- */

bool core_error_is_retriable(int error)
{
    return error_class_of(error) == ERROR_RETRIABLE || core_error_is_unknown(error);
}

bool core_response_is_retriable(int error)
{
    return error == ERR_UNKNOWN_TOPIC || core_error_is_retriable(error);
}

bool core_awaits_primary(struct core *core, int error, const char *reason)
{
    enum { WARNING_INTERVAL_MS = 60000 };

    if (error == ERR_NOT_PRIMARY && core->now >= core->next_role_warning_ns) {
        core->next_role_warning_ns = core->now + WARNING_INTERVAL_MS * CORE_MS;
        core_log(core, FLOTILLA_LOG_WARNING, "msg=\"waiting for the primary\" reason=\"%s\"", reason);
    }
    return error == ERR_NOT_PRIMARY;
}

bool core_error_is_unknown(int error)
{
    return error_class_of(error) == ERROR_OUTCOME_UNKNOWN || error == ERR_CONNECTION_LOST ||
           error == ERR_CLOSED || error == ERR_PROTOCOL;
}

/* Unpacks the Status of any response, even if it is not the first encoded field. It parses the header as a
 * PingResponse, whose only field is the Status. Returns NULL if the header is malformed. */
static const Flotilla__Status *status_unpack_anywhere(struct core *core, const void *header, size_t size)
{
    static const Flotilla__Status success = FLOTILLA__STATUS__INIT;

    Flotilla__PingResponse *m = flotilla__ping_response__unpack(arena_allocator(&core->arena), size, header);
    if (m == NULL)
        return NULL;
    return m->status != NULL ? m->status : &success;
}

const Flotilla__Status *core_status_unpack(struct core *core, const void *header, size_t size)
{
    static const Flotilla__Status malformed = {PROTOBUF_C_MESSAGE_INIT(&flotilla__status__descriptor),
                                               ERR_PROTOCOL,
                                               "malformed response",
                                               0,
                                               0,
                                               false};
    const Flotilla__Status *status = NULL;
    struct reader r;

    reader_init(&r, header, size);
    /* Fast path: nodes encode the Status first, so the other fields need not be parsed. */
    if (reader_u8(&r) == STATUS_TAG) {
        size_t status_size = zigzag_encode(reader_varint(&r));
        const unsigned char *at = reader_bytes(&r, status_size);
        if (at != NULL)
            status = flotilla__status__unpack(arena_allocator(&core->arena), status_size, at);
    } else {
        status = status_unpack_anywhere(core, header, size);
    }
    return status != NULL ? status : &malformed;
}
