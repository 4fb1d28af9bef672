/* A transfer is one event that fires twice: at the server, whatever has become of the process, and then in
 * the process. A request that outlasts the client's patience continues as a copy without a callback. */
#include "tests/sim/env/sim_bucket.h"
#include "node/base/assert.h"
#include "proto/bytes.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include "tests/sim/env/env_sim_internal.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#define ENDPOINT "http://bucket.test"
#define ORIGIN   "http://origin.test"
#define PREFIX   "shop/"
#define KEY_PATH "/archive.key"
#define KEY_TEXT "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f\n"

enum { NAME_SIZE = 128, PAGE_KEYS = 50, MILLION = 1000000, HOP_NS = 100000, LATE_MAX_S = 60 };

const char sim_bucket_origin_url[] = "s3://backups/" PREFIX "?endpoint=" ORIGIN;
_Static_assert(sizeof ENDPOINT == sizeof ORIGIN, "both servers have the same paths");

struct object {
    char name[NAME_SIZE];
    struct slice bytes; /* Never changed, because clones share them. */
};

struct sim_bucket {
    struct object *objects; /* In name order. */
    size_t count, capacity;
    struct sim_bucket_faults faults;
    struct sim_bucket_counts counts;
    struct sim_bucket *origin;
};

enum verb { PUT, GET, LIST, DELETE };

struct http_transfer {
    struct sim_event event;
    struct sim_process *process;
    struct sim_bucket *bucket;
    enum verb verb;
    char name[NAME_SIZE], after[NAME_SIZE];
    bool is_conditional, has_range, loses_response, is_corrupted;
    uint64_t first, last;
    struct slice body;
    uint64_t response_ns;
    struct http_outcome outcome;
    void (*done)(void *data, const struct http_outcome *outcome); /* NULL if no one waits. */
    void *data;
};

/* ---- objects ---- */

/* Returns the position of the first object whose name is not less than `name`. */
static size_t lower_bound(const struct sim_bucket *b, const char *name)
{
    size_t low = 0, high = b->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (strcmp(b->objects[middle].name, name) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static struct object *find(const struct sim_bucket *b, const char *name)
{
    size_t i = lower_bound(b, name);
    return i < b->count && strcmp(b->objects[i].name, name) == 0 ? &b->objects[i] : NULL;
}

const struct slice *sim_bucket_find(const struct sim_bucket *b, const char *name)
{
    const struct object *o = find(b, name);
    return o != NULL ? &o->bytes : NULL;
}

bool sim_bucket_lose(struct sim_bucket *b, const char *name)
{
    struct object *o = find(b, name);
    if (o == NULL)
        return false;
    slice_unref(&o->bytes);
    memmove(o, o + 1, (--b->count - (size_t)(o - b->objects)) * sizeof *o);
    return true;
}

static void store(struct sim_bucket *b, const char *name, struct slice bytes)
{
    struct object o = {.bytes = slice_ref(bytes)};
    strcpy(o.name, name);
    sim_bucket_lose(b, o.name);
    if (b->count == b->capacity) {
        b->capacity = 2 * b->capacity + 16;
        b->objects = memory_realloc(b->objects, b->capacity * sizeof o);
    }
    size_t i = lower_bound(b, o.name);
    memmove(&b->objects[i + 1], &b->objects[i], (b->count++ - i) * sizeof o);
    b->objects[i] = o;
}

void sim_bucket_put(struct sim_bucket *b, const char *name, const void *data, size_t size)
{
    struct slice bytes = slice_copy(data, size);
    store(b, name, bytes);
    slice_unref(&bytes);
}

void sim_bucket_touch(struct sim_bucket *b, const char *name)
{
    sim_bucket_put(b, name, name, strlen(name));
}

bool sim_bucket_corrupt(struct sim_bucket *b, const char *name, uint64_t position)
{
    struct object *o = find(b, name);
    if (o == NULL)
        return false;
    struct slice changed = slice_copy(o->bytes.data, o->bytes.size);
    changed.data[position % changed.size] ^= 0x10;
    slice_unref(&o->bytes);
    o->bytes = changed;
    return true;
}

void sim_bucket_each(const struct sim_bucket *b,
                     void (*each)(void *data, const char *name, const void *bytes, size_t size), void *data)
{
    for (size_t i = 0; i < b->count; i++)
        each(data, b->objects[i].name, b->objects[i].bytes.data, b->objects[i].bytes.size);
}

struct sim_bucket *sim_bucket_create(void)
{
    return memory_zalloc(sizeof(struct sim_bucket));
}

struct sim_bucket *sim_bucket_clone(const struct sim_bucket *b)
{
    struct sim_bucket *clone = sim_bucket_create();
    for (size_t i = 0; i < b->count; i++)
        store(clone, b->objects[i].name, b->objects[i].bytes);
    clone->origin = b->origin;
    return clone;
}

void sim_bucket_set_origin(struct sim_bucket *b, struct sim_bucket *origin)
{
    b->origin = origin;
}

struct sim_bucket *sim_bucket_origin(const struct sim_bucket *b)
{
    return b->origin;
}

void sim_set_collector(struct sim *sim, unsigned (*collect)(void *data, const void *body, size_t size),
                       void *data)
{
    sim->collect = collect;
    sim->collect_data = data;
}

void sim_bucket_observe(struct sim *sim, struct sim_bucket_observer observer)
{
    sim->bucket_observer = memory_dup(&observer, sizeof observer);
}

void sim_bucket_destroy(struct sim_bucket *b)
{
    for (size_t i = 0; i < b->count; i++)
        slice_unref(&b->objects[i].bytes);
    free(b->objects);
    free(b);
}

void sim_bucket_set_faults(struct sim_bucket *b, struct sim_bucket_faults faults)
{
    b->faults = faults;
}

struct sim_bucket_counts sim_bucket_counts(const struct sim_bucket *b)
{
    struct sim_bucket_counts counts = b->counts;
    counts.objects = b->count;
    for (size_t i = 0; i < b->count; i++)
        counts.stored_bytes += b->objects[i].bytes.size;
    return counts;
}

/* ---- the server ---- */

static struct http_outcome error_response(unsigned status, const char *code)
{
    char xml[128];
    int size = snprintf(xml, sizeof xml, "<Error><Code>%s</Code></Error>", code);
    return (struct http_outcome){.status = status, .body = slice_copy(xml, (size_t)size)};
}

static struct http_outcome serve_get(struct sim_bucket *b, const struct http_transfer *t)
{
    const struct object *o = find(b, t->name);
    if (o == NULL)
        return error_response(404, "NoSuchKey");
    if (t->has_range && t->first >= o->bytes.size)
        return error_response(416, "InvalidRange");
    size_t size = (t->has_range ? min_u64(t->last + 1, o->bytes.size) : o->bytes.size) - t->first;
    b->counts.get_bytes += size;
    return (struct http_outcome){.status = t->has_range ? 206 : 200,
                                 .body = slice_copy(o->bytes.data + t->first, size)};
}

static void append(struct bytes *out, const char *text)
{
    bytes_append(out, text, strlen(text));
}

static struct http_outcome serve_list(const struct sim_bucket *b, const struct http_transfer *t)
{
    struct bytes xml = {0};
    size_t count = 0;
    append(&xml, "<ListBucketResult>");
    for (size_t i = lower_bound(b, strcmp(t->after, t->name) > 0 ? t->after : t->name);
         i < b->count && strncmp(b->objects[i].name, t->name, strlen(t->name)) == 0; i++) {
        if (strcmp(b->objects[i].name, t->after) == 0)
            continue;
        if (++count > PAGE_KEYS)
            break;
        append(&xml, "<Contents><Key>" PREFIX);
        append(&xml, b->objects[i].name);
        append(&xml, "</Key></Contents>");
    }
    append(&xml, count > PAGE_KEYS ? "<IsTruncated>true" : "<IsTruncated>false");
    append(&xml, "</IsTruncated></ListBucketResult>");
    struct http_outcome outcome = {.status = 200, .body = slice_copy(xml.data, xml.size)};
    bytes_close(&xml);
    return outcome;
}

static struct http_outcome serve(struct sim_bucket *b, const struct http_transfer *t)
{
    if (t->verb == GET)
        return serve_get(b, t);
    if (t->verb == LIST)
        return serve_list(b, t);
    if (t->verb == DELETE) {
        sim_bucket_lose(b, t->name);
        return (struct http_outcome){.status = 204};
    }
    if (t->is_conditional && !b->faults.ignores_conditions && find(b, t->name) != NULL)
        return error_response(412, "PreconditionFailed");
    store(b, t->name, t->body);
    return (struct http_outcome){.status = 200};
}

/* Half of the corrupt reads pass the checks of the envelope, as after a fault of a node's memory. */
static struct http_outcome serve_observed(const struct http_transfer *t)
{
    struct sim *sim = t->process->host->sim;
    const struct sim_bucket_observer *o = sim->bucket_observer;
    if (o == NULL || strncmp(t->name, "remote/", strlen("remote/")) != 0)
        return serve(t->bucket, t);
    if (t->verb == PUT)
        o->writing(o->data, t->name, t->body);
    if (t->verb == DELETE && find(t->bucket, t->name) != NULL)
        o->deleted(o->data, t->name);
    struct http_outcome outcome = serve(t->bucket, t);
    if (!t->is_corrupted || outcome.status >= 300)
        return outcome;
    if (t->verb == PUT)
        sim_bucket_corrupt(t->bucket, t->name, sim_random(sim, t->body.size));
    else if (t->verb == GET && sim_random(sim, 2) == 0)
        o->garble(o->data, t->name, outcome.body);
    else if (t->verb == GET)
        outcome.body.data[sim_random(sim, outcome.body.size)] ^= 0x10;
    return outcome;
}

/* ---- the network ---- */

static void drop(struct sim_event *event)
{
    struct http_transfer *t = container_of(event, struct http_transfer, event);
    slice_unref(&t->body);
    slice_unref(&t->outcome.body);
    free(t);
}

static void on_response(struct sim_event *event)
{
    struct http_transfer *t = container_of(event, struct http_transfer, event);
    if (t->done != NULL)
        t->done(t->data, &t->outcome);
    drop(event);
}

static void respond_after(struct http_transfer *t, uint64_t delay_ns)
{
    struct sim *sim = t->process->host->sim;
    sim_event_schedule(sim, &t->event, sim->now_ns + delay_ns, t->process, on_response, drop);
}

static void on_arrival(struct sim_event *event)
{
    struct http_transfer *t = container_of(event, struct http_transfer, event);
    t->outcome = serve_observed(t);
    if (t->loses_response) {
        slice_unref(&t->outcome.body);
        t->outcome = (struct http_outcome){.error = "the connection was reset"};
    }
    respond_after(t, t->response_ns);
}

static void arrive_after(struct http_transfer *t, uint64_t delay_ns)
{
    struct sim *sim = t->process->host->sim;
    sim_event_schedule(sim, &t->event, sim->now_ns + delay_ns, NULL, on_arrival, drop);
}

static void arrive_unobserved(const struct http_transfer *t, uint64_t delay_ns)
{
    struct http_transfer *copy = memory_dup(t, sizeof *t);
    copy->body = slice_ref(t->body);
    copy->done = NULL;
    arrive_after(copy, delay_ns);
}

/* Decodes the name that follows `marker` in the URL, or leaves `out` empty. */
static void parse_name(const char *url, const char *marker, char out[NAME_SIZE])
{
    const char *at = strstr(url, marker);
    size_t length = 0;
    for (at = at != NULL ? at + strlen(marker) : ""; *at != '\0' && *at != '&'; length++) {
        bool is_slash = strncmp(at, "%2F", 3) == 0;
        ASSERT(length < NAME_SIZE - 1);
        out[length] = is_slash ? '/' : *at;
        at += is_slash ? 3 : 1;
    }
    out[length] = '\0';
}

static void parse_request(struct http_transfer *t, const struct http_outbound *r)
{
    const char *range = strstr(r->headers, "range:");
    t->verb = r->method[0] == 'P'           ? PUT
              : r->method[0] == 'D'         ? DELETE
              : strchr(r->url, '?') != NULL ? LIST
                                            : GET;
    parse_name(r->url, t->verb == LIST ? "prefix=shop%2F" : "/" PREFIX, t->name);
    parse_name(r->url, "start-after=shop%2F", t->after);
    t->is_conditional = strstr(r->headers, "if-none-match:*") != NULL;
    t->has_range =
        range != NULL && sscanf(range, "range:bytes=%" SCNu64 "-%" SCNu64, &t->first, &t->last) == 2;
    if (t->verb == PUT)
        t->body = slice_copy(r->body, r->body_size);
}

static void route(struct http_transfer *t, uint64_t patience_ns)
{
    struct sim *sim = t->process->host->sim;
    struct sim_bucket *b = t->bucket;
    const struct sim_bucket_faults *f = &b->faults;
    uint64_t *const counters[] = {[PUT] = &b->counts.puts,
                                  [GET] = &b->counts.gets,
                                  [LIST] = &b->counts.lists,
                                  [DELETE] = &b->counts.deletes};
    uint64_t latency_ns =
        HOP_NS + sim_random_between(sim, f->latency_min_ns, max_u64(f->latency_min_ns, f->latency_max_ns));
    latency_ns += t->verb == GET ? f->download_ns : 0;
    uint64_t arrival_ns = sim_random(sim, latency_ns), fate = sim_random(sim, MILLION);
    ++*counters[t->verb];
    b->counts.archive_deletes += t->verb == DELETE && strncmp(t->name, "probe/", strlen("probe/")) != 0;
    b->counts.put_bytes += t->body.size;
    if (f->is_down) {
        respond_after(t, f->reset_ns > 0 ? min_u64(HOP_NS + sim_random(sim, f->reset_ns), patience_ns)
                                         : patience_ns);
    } else if (latency_ns > patience_ns) {
        arrive_unobserved(t, arrival_ns);
        respond_after(t, patience_ns);
    } else if (fate < f->errors) {
        t->outcome = fate % 2 == 0 ? error_response(500, "InternalError") : error_response(503, "SlowDown");
        respond_after(t, latency_ns);
    } else if (fate - f->errors < f->late_writes) {
        arrive_unobserved(t, sim_random(sim, (LATE_MAX_S * NS_PER_S) >> sim_random(sim, 8)));
        t->outcome = (struct http_outcome){.error = "the connection was reset"};
        respond_after(t, latency_ns);
    } else {
        t->loses_response = fate - f->errors - f->late_writes < f->lost_responses;
        t->is_corrupted = MILLION - fate <= f->corruptions;
        t->response_ns = latency_ns - arrival_ns;
        arrive_after(t, arrival_ns);
    }
}

static struct http_transfer *send_request(struct http_client *client, const struct http_outbound *r)
{
    struct sim_process *p = container_of(client, struct sim_process, bucket_client);
    struct http_transfer *t = memory_alloc(sizeof *t);
    uint64_t patience_ns = (r->stall_ms > 0 ? r->stall_ms : r->timeout_ms) * NS_PER_MS;
    *t = (struct http_transfer){.process = p,
                                .bucket = p->host->bucket,
                                .outcome = {.error = "timed out"},
                                .done = r->done,
                                .data = r->data};
    if (t->bucket != NULL && strncmp(r->url, ENDPOINT "/", strlen(ENDPOINT "/")) != 0)
        t->bucket = strncmp(r->url, ORIGIN "/", strlen(ORIGIN "/")) == 0 ? t->bucket->origin : NULL;
    if (strcmp(r->url, SIM_COLLECTOR_URL "/v1/traces") == 0 && !p->dead) {
        struct sim *sim = p->host->sim;
        t->outcome.status =
            sim->collect != NULL ? sim->collect(sim->collect_data, r->body, r->body_size) : 200;
        respond_after(t, t->outcome.status != 0 ? HOP_NS : patience_ns);
    } else if (t->bucket == NULL || p->dead) {
        respond_after(t, patience_ns);
    } else if (strncmp(r->url + strlen(ENDPOINT), "/backups/" PREFIX, strlen("/backups/" PREFIX)) != 0 &&
               strstr(r->url, "/backups?list-type=2&prefix=shop%2F") == NULL) {
        t->outcome = error_response(404, "NoSuchBucket");
        respond_after(t, HOP_NS);
    } else {
        parse_request(t, r);
        if (t->verb == PUT)
            sim_hash_add_bytes(p->host->sim, t->body.data, t->body.size);
        route(t, patience_ns);
    }
    return t;
}

static void stop(struct http_client *client, struct http_transfer *t)
{
    if (!container_of(client, struct sim_process, bucket_client)->dead)
        t->done = NULL;
}

/* ---- hosts ---- */

void sim_bucket_connect(struct sim_process *p)
{
    p->bucket_client = (struct http_client){send_request, stop};
    p->env.trusted_http = &p->bucket_client;
}

void sim_bucket_attach(struct sim_bucket *b, struct sim_host *host)
{
    host->bucket = b;
    host->has_archive_key = true;
}

void sim_bucket_configure(struct archive_config *config)
{
    static char key_id[] = "AWS_ACCESS_KEY_ID=test", secret[] = "AWS_SECRET_ACCESS_KEY=secret";
    static char *const environment[] = {key_id, secret, NULL};
    strcpy(config->url, "s3://backups/" PREFIX "?endpoint=" ENDPOINT);
    strcpy(config->key_file, KEY_PATH);
    config->environment = environment;
}

static void close_key(struct env_file *file)
{
    free(file);
}

static ssize_t read_key(struct env_file *file, void *data, size_t size, uint64_t position)
{
    (void)file;
    ASSERT(position == 0 && size >= strlen(KEY_TEXT));
    memcpy(data, KEY_TEXT, strlen(KEY_TEXT));
    return (ssize_t)strlen(KEY_TEXT);
}

int sim_file_or_key_open(struct env *env, const char *path, int flags, struct env_file **file)
{
    static const struct env_file_ops key_ops = {.close = close_key, .read = read_key};
    int rv = sim_file_open(env, path, flags, file);
    if (rv != ERR_NOT_FOUND || !sim_process_of(env)->host->has_archive_key || strcmp(path, KEY_PATH) != 0)
        return rv;
    *file = memory_dup(&(struct env_file){.ops = &key_ops}, sizeof **file);
    return 0;
}
