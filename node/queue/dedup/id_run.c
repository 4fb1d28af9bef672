#include "node/queue/dedup/id_run.h"

#include "node/base/file_format.h"
#include "node/queue/log/queue_log.h"
#include "proto/crc32c.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>

#define UNFINISHED ".tmp"

/* The layout of a bucket. With 32 ids, its filter errs for one search in a thousand. */
enum { FILTER_BITS = 512, FILTER_PROBES = 7 };
enum { FIRST_AT = FILTER_BITS / 8, END_AT = 68, IDS_CRC_AT = 72, CRC_AT = 76, BUCKET_SIZE = 80 };
enum { OFFSET_AT = ID_DIGEST_SIZE, TIME_AT = 20, NONCE_AT = 28, ID_SIZE = 36 };
enum {
    READ_BUCKETS_MAX = 1024,
    READ_GAP_BUCKETS = 48, /* Reading this many unneeded buckets costs less than another system call. */
    PARTS_PER_SYNC = 16,   /* One large sync would delay those of the logs. */
};

/* ---- hashing ---- */

/* The secret has the purpose of the multiplier in id_ring.c. */
static uint64_t hash_of(const struct id_run *run, const struct recent_id *id)
{
    return load_be64(id->digest) * (run->secret | 1) >> 32;
}

static uint64_t bucket_count(const struct id_directory *d, const struct id_run *run)
{
    return run->count * d->buckets_per_chunk;
}

/* Buckets are in the order of the hashes, so the same fraction of any two runs has the same hashes. */
static uint64_t bucket_of(const struct id_directory *d, const struct id_run *run, uint64_t hash)
{
    return hash * bucket_count(d, run) >> 32;
}

static void filter_add(unsigned char *filter, const struct recent_id *id)
{
    uint64_t bits = load_be64(id->digest + ID_DIGEST_SIZE - sizeof bits);
    for (int i = 0; i < FILTER_PROBES; i++, bits /= FILTER_BITS)
        filter[bits % FILTER_BITS / 8] |= (unsigned char)(1 << bits % 8);
}

static bool filter_may_have(const unsigned char *filter, const struct recent_id *id)
{
    uint64_t bits = load_be64(id->digest + ID_DIGEST_SIZE - sizeof bits);
    for (int i = 0; i < FILTER_PROBES; i++, bits /= FILTER_BITS)
        if ((filter[bits % FILTER_BITS / 8] >> bits % 8 & 1) == 0)
            return false;
    return true;
}

/* The seed detects a bucket of another version, run or position. */
static uint32_t bucket_crc(const struct id_directory *d, const struct id_run *run, uint64_t number,
                           const unsigned char *bucket)
{
    return crc32c(file_signature_crc(FILE_ID_INDEX) + (uint32_t)(run->tag + bucket_count(d, run) + number),
                  bucket, CRC_AT);
}

/* ---- files ---- */

static const char *path_of(char path[PATH_MAX], const struct id_directory *d, const struct id_run *run,
                           const char *ending)
{
    snprintf(path, PATH_MAX, "%s/%" PRIx64 "-%" PRIx64 "-%" PRIx64 "-%" PRIx64 "%s%s", d->path, run->first,
             run->count, run->secret, run->tag, d->suffix, ending);
    return path;
}

static uint64_t id_position(const struct id_directory *d, const struct id_run *run, uint64_t number)
{
    return bucket_count(d, run) * BUCKET_SIZE + number * ID_SIZE;
}

static void add_name(void *names, const char *name)
{
    bytes_append(names, name, strlen(name) + 1);
}

int id_run_list(const struct id_directory *d, struct bytes *runs)
{
    struct bytes names = {0};
    char path[PATH_MAX];
    int status = env_dir_list(d->env, d->path, add_name, &names);
    for (size_t at = 0; at < names.size; at += strlen((char *)names.data + at) + 1) {
        struct id_run run;
        char suffix[16];
        if (sscanf((char *)names.data + at, "%12" SCNx64 "-%3" SCNx64 "-%16" SCNx64 "-%16" SCNx64 "%15s",
                   &run.first, &run.count, &run.secret, &run.tag, suffix) != 5)
            continue;
        if (strcmp(suffix, d->suffix) == 0 && run.count > 0)
            bytes_append(runs, &run, sizeof run);
        else
            env_remove(d->env, path_of(path, d, &run, UNFINISHED));
    }
    bytes_close(&names);
    return status == ERR_NOT_FOUND ? 0 : status;
}

void id_run_remove(const struct id_directory *d, const struct id_run *run)
{
    char path[PATH_MAX];
    if (env_remove(d->env, path_of(path, d, run, "")) != 0)
        env_remove(d->env, path_of(path, d, run, UNFINISHED));
}

/* ---- writing ---- */

/* Fills in the zeroed buckets of the next part, and their ids, by a counting sort. */
static void encode_part(const struct id_directory *d, const struct id_writer *w, const struct bytes *list,
                        unsigned char *buckets, unsigned char *out)
{
    const struct recent_id *ids = (const struct recent_id *)list->data;
    const uint32_t n = d->buckets_per_chunk;
    uint32_t *next = memory_zalloc((n + 1) * sizeof *next);
    for (size_t i = 0; i < list->size / sizeof *ids; i++)
        next[bucket_of(d, &w->run, hash_of(&w->run, &ids[i])) % n + 1]++;
    for (size_t b = 0; b < n; b++)
        next[b + 1] += next[b];
    for (size_t i = 0; i < list->size / sizeof *ids; i++) {
        uint64_t b = bucket_of(d, &w->run, hash_of(&w->run, &ids[i])) % n;
        unsigned char *at = memcpy(out + (size_t)next[b]++ * ID_SIZE, ids[i].digest, ID_DIGEST_SIZE);
        store_be64(at + OFFSET_AT, (uint64_t)ids[i].offset);
        store_be64(at + TIME_AT, (uint64_t)ids[i].time_ms);
        store_be64(at + NONCE_AT, ids[i].nonce);
        filter_add(buckets + b * BUCKET_SIZE, &ids[i]);
    }
    for (size_t b = 0, first = 0; b < n; first = next[b++], buckets += BUCKET_SIZE) {
        store_be32(buckets + FIRST_AT, w->ids + (uint32_t)first);
        store_be32(buckets + END_AT, w->ids + next[b]);
        store_be32(buckets + IDS_CRC_AT, crc32c(0, out + first * ID_SIZE, (next[b] - first) * ID_SIZE));
        store_be32(buckets + CRC_AT, bucket_crc(d, &w->run, (uint64_t)w->parts * n + b, buckets));
    }
    free(next);
}

int id_run_write(const struct id_directory *d, struct id_writer *w, const struct bytes *ids)
{
    char unfinished[PATH_MAX], path[PATH_MAX];
    struct env_file *file;
    int flags = w->parts == 0 ? ENV_WRITE | ENV_CREATE : ENV_WRITE;
    int status = env_file_open(d->env, path_of(unfinished, d, &w->run, UNFINISHED), flags, &file);
    if (status == ERR_NOT_FOUND && (status = queue_log_create_directory(d->env, d->path)) == 0)
        status = env_file_open(d->env, unfinished, flags, &file);
    if (status != 0)
        return status;
    size_t count = ids->size / sizeof(struct recent_id), size = (size_t)d->buckets_per_chunk * BUCKET_SIZE;
    unsigned char *out = memory_zalloc(size + count * ID_SIZE);
    encode_part(d, w, ids, out, out + size);
    status = env_file_write(file, &(struct env_iovec){out, size}, 1, w->parts * size);
    if (status == 0 && count > 0)
        status = env_file_write(file, &(struct env_iovec){out + size, count * ID_SIZE}, 1,
                                id_position(d, &w->run, w->ids));
    free(out);
    w->ids += (uint32_t)count;
    bool is_last = ++w->parts == w->run.count;
    if (status == 0 && (is_last || w->parts % PARTS_PER_SYNC == 0))
        status = env_file_sync(file);
    env_file_close(d->env, file);
    if (status == 0 && is_last)
        status = env_rename(d->env, unfinished, path_of(path, d, &w->run, ""));
    return status == 0 && is_last ? env_dir_sync(d->env, d->path) : status;
}

/* ---- reading ---- */

struct run_reader {
    const struct id_directory *directory;
    const struct id_run *run;
    struct env_file *file; /* NULL before the first read. */
    uint64_t first, end;   /* The numbers of `buckets`. */
    struct bytes buckets, ids;
    int status; /* The functions below set it when they return false or NULL. */
};

static int close_reader(struct run_reader *r)
{
    if (r->file != NULL)
        env_file_close(r->directory->env, r->file);
    bytes_close(&r->buckets);
    bytes_close(&r->ids);
    return r->status;
}

static bool check(struct run_reader *r, bool is_intact)
{
    if (!is_intact && r->status == 0)
        r->status = ERR_CORRUPT;
    return r->status == 0;
}

static bool read_at(struct run_reader *r, struct bytes *out, size_t size, uint64_t position)
{
    char path[PATH_MAX];
    const struct id_directory *d = r->directory;
    if (r->file == NULL &&
        (r->status = env_file_open(d->env, path_of(path, d, r->run, ""), ENV_READ, &r->file)) != 0)
        return false;
    bytes_clear(out);
    ssize_t n = env_file_read(r->file, bytes_extend(out, size), size, position);
    if (n < 0)
        r->status = (int)n;
    return check(r, (size_t)n == size);
}

static bool read_buckets(struct run_reader *r, uint64_t first, uint64_t end)
{
    r->first = first;
    r->end = end;
    return read_at(r, &r->buckets, (end - first) * BUCKET_SIZE, first * BUCKET_SIZE);
}

/* Returns one of the buckets that were read last. */
static const unsigned char *get_bucket(struct run_reader *r, uint64_t number)
{
    const unsigned char *b = r->buckets.data + (number - r->first) * BUCKET_SIZE;
    return check(r, load_be32(b + CRC_AT) == bucket_crc(r->directory, r->run, number, b)) ? b : NULL;
}

/* Appends the ids of some of those buckets to `out`. */
static void read_ids(struct run_reader *r, uint64_t first, uint64_t end, struct bytes *out)
{
    const unsigned char *b = get_bucket(r, first), *last = get_bucket(r, end - 1);
    if (b == NULL || last == NULL)
        return;
    size_t from = load_be32(b + FIRST_AT), to = load_be32(last + END_AT);
    if (!check(r, from <= to) || from == to ||
        !read_at(r, &r->ids, (to - from) * ID_SIZE, id_position(r->directory, r->run, from)))
        return;
    for (const unsigned char *at = r->ids.data; first < end && (b = get_bucket(r, first)) != NULL; first++) {
        size_t stop = load_be32(b + END_AT);
        if (!check(r, from <= stop && stop <= to &&
                          crc32c(0, at, (stop - from) * ID_SIZE) == load_be32(b + IDS_CRC_AT)))
            return;
        for (; from < stop; from++, at += ID_SIZE) {
            struct recent_id id = {.offset = (int64_t)load_be64(at + OFFSET_AT),
                                   .time_ms = (int64_t)load_be64(at + TIME_AT),
                                   .nonce = load_be64(at + NONCE_AT)};
            memcpy(id.digest, at, ID_DIGEST_SIZE);
            bytes_append(out, &id, sizeof id);
        }
    }
}

int id_run_read(const struct id_directory *d, const struct id_run *run, uint64_t part, uint64_t parts,
                struct bytes *ids)
{
    struct run_reader r = {.directory = d, .run = run};
    uint64_t n = bucket_count(d, run) / parts;
    if (read_buckets(&r, part * n, (part + 1) * n))
        read_ids(&r, r.first, r.end, ids);
    return close_reader(&r);
}

/* ---- searching ---- */

struct probe {
    uint64_t hash;
    struct recent_id *id;
};

static int compare_probes(const void *a, const void *b)
{
    uint64_t x = ((const struct probe *)a)->hash, y = ((const struct probe *)b)->hash;
    return (x > y) - (x < y);
}

/* Reads the bucket of the first probe, and those of the next ones that are close to it. */
static bool read_ahead(struct run_reader *r, const struct probe *probes, size_t count)
{
    uint64_t first = bucket_of(r->directory, r->run, probes->hash), last = first;
    for (size_t i = 1; i < count; i++) {
        uint64_t next = bucket_of(r->directory, r->run, probes[i].hash);
        if (next - last > READ_GAP_BUCKETS || next - first >= READ_BUCKETS_MAX)
            break;
        last = next;
    }
    return read_buckets(r, first, last + 1);
}

static void search_bucket(struct run_reader *r, uint64_t number, struct recent_id *wanted)
{
    const unsigned char *bucket = get_bucket(r, number);
    struct bytes list = {0};
    if (bucket == NULL || !filter_may_have(bucket, wanted))
        return;
    read_ids(r, number, number + 1, &list);
    const struct recent_id *ids = (const struct recent_id *)list.data;
    for (size_t i = 0; i < list.size / sizeof *ids; i++)
        if (ids[i].offset > wanted->offset && memcmp(ids[i].digest, wanted->digest, ID_DIGEST_SIZE) == 0)
            *wanted = ids[i];
    bytes_close(&list);
}

int id_runs_search(const struct id_directory *d, const struct id_run *runs, size_t count, struct bytes *ids,
                   struct id_run *failed)
{
    struct recent_id *wanted = (struct recent_id *)ids->data;
    size_t n = ids->size / sizeof *wanted;
    struct probe *probes = memory_alloc(n * sizeof *probes);
    for (size_t i = 0; i < n; i++)
        probes[i] = (struct probe){hash_of(runs, &wanted[i]), &wanted[i]};
    qsort(probes, n, sizeof *probes, compare_probes);
    int status = 0;
    for (const struct id_run *run = runs; run < runs + count && status == 0; run++) {
        struct run_reader r = {.directory = d, .run = run};
        for (size_t i = 0; i < n && r.status == 0; i++) {
            uint64_t number = bucket_of(d, run, probes[i].hash);
            if (number < r.end || read_ahead(&r, probes + i, n - i))
                search_bucket(&r, number, probes[i].id);
        }
        if ((status = close_reader(&r)) != 0)
            *failed = *run;
    }
    free(probes);
    return status;
}
