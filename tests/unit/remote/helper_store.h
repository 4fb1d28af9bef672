/* A store on the simulator's S3 server, and a remote log in it together with a model of its content. */
#ifndef TESTS_UNIT_REMOTE_HELPER_STORE_H
#define TESTS_UNIT_REMOTE_HELPER_STORE_H

#include "node/remote/chunk.h"
#include "node/remote/reader.h"
#include "proto/batch.h"
#include "proto/util/units.h"
#include "tests/sim/env/sim_bucket.h"
#include "tests/unit/run_until.h"

enum { PENDING = 1, GROUP = 7, KIB = 1024, MIB = 1024 * KIB, OFFSETS_MAX = 1 << 15, FANOUT = 3 };
#define ANCHOR "cuts/1"

extern uint64_t fixture_seed;
extern struct fixture {
    struct sim *sim;
    struct env *env;
    struct sim_bucket *server;
    struct archive_config config;
    struct bucket *bucket;
    struct logger *logger;
    struct metrics metrics;
    struct remote_store *store;
    uint64_t peak_bytes; /* Of the cache, during run_until. */

    struct remote_log log;
    struct remote_part chunks[256], blocks[1024];
    size_t chunk_count, block_count;
    struct {
        bool exists;
        int64_t timestamp_ms;
    } records[OFFSETS_MAX];
} f;

int set_up(void **state);
int tear_down(void **state);
/* Replaces the store by one with an empty cache. */
void reopen(uint64_t cache_bytes);
struct remote_source source(void);
double metric(const char *name, const char *labels);
uint64_t get_count(void);
void set_latency_ms(uint64_t ms);
void run_until(bool (*done)(void *data), void *data);
const char *name_of(const struct remote_part *part);

/* Appends a batch whose records have random timestamps. A thinned one lacks its last offsets. */
void add_batch(struct bytes *out, int64_t offset, int records, int offsets, size_t value_bytes);
/* Returns the status of remote_put. */
int put(struct remote_object object, struct slice content);

/* Stores an object without the store. */
void put_directly(struct bucket *bucket, const char *name, struct slice content);
struct slice get_directly(const char *name);
/* Appends chunks and their pages. With `value_bytes`, each block is one batch of one record. With 0, the
 * blocks have random batches and holes. Block n has one abort, whose producer is n. */
void add_chunks(size_t chunks, size_t blocks_each, size_t value_bytes);
void trim(size_t chunk);

struct request {
    struct remote_req req;
    struct error error;
    int status;
    int64_t aborted_producer;
};
struct remote_req *prepare(struct request *r);
void on_done(struct remote_req *req, int status);
int await(struct request *r);
/* Reads one block's worth, drops the bytes, and returns the status. */
int read_at(struct request *r, int64_t offset);

#endif
