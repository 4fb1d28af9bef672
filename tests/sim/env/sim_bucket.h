/* A model of an S3 server, which the nodes of a simulation reach through their HTTP client. Its objects do
 * not belong to a simulation, so a cluster in a later one can restore them. */
#ifndef SIM_ENV_SIM_BUCKET_H
#define SIM_ENV_SIM_BUCKET_H

#include "node/base/buf.h"
#include "node/config/config.h"
#include "tests/sim/env/env_sim.h"

struct sim_bucket;

struct sim_bucket *sim_bucket_create(void);
/* Returns a bucket with the same objects and no faults. The copy is cheap, because objects are shared. */
struct sim_bucket *sim_bucket_clone(const struct sim_bucket *b);
void sim_bucket_destroy(struct sim_bucket *b);
/* Lets the host's processes reach the bucket, also after restarts, and lets them read the key file, which
 * no fault of the disk affects. A real file at that path takes precedence. NULL cuts the host off. The bucket
 * must outlive the simulation. */
void sim_bucket_attach(struct sim_bucket *b, struct sim_host *host);
/* Sets the URL, the credentials and the key file that an attached host needs. */
void sim_bucket_configure(struct archive_config *config);

/* Lets the hosts that reach `b` also reach `origin`, under a URL of its own. Clones keep the origin. */
void sim_bucket_set_origin(struct sim_bucket *b, struct sim_bucket *origin);
struct sim_bucket *sim_bucket_origin(const struct sim_bucket *b); /* Returns NULL without one. */
extern const char sim_bucket_origin_url[];

/* Follows the requests of one simulation for the objects of remote logs. */
struct sim_bucket_observer {
    void *data;
    void (*writing)(void *data, const char *name, struct slice stored); /* Runs before any corruption. */
    void (*deleted)(void *data, const char *name);
    void (*garble)(void *data, const char *name, struct slice stored); /* May change a response in place. */
};
void sim_bucket_observe(struct sim *sim, struct sim_bucket_observer observer);

/* The other server that an operator can name. `collect` gets a request's body, and returns the HTTP status,
 * or 0 for no response. Without it, the collector accepts everything. */
#define SIM_COLLECTOR_URL "http://collector.test"
void sim_set_collector(struct sim *sim, unsigned (*collect)(void *data, const void *body, size_t size),
                       void *data);

/* The rates are per million requests. */
struct sim_bucket_faults {
    uint64_t latency_min_ns, latency_max_ns;
    uint64_t download_ns;    /* A read of an object takes this much longer. */
    unsigned errors;         /* The request has no effect, and gets the status 500 or 503. */
    unsigned lost_responses; /* The request takes effect, and gets no response. */
    unsigned late_writes;    /* The request gets no response, and takes effect up to a minute later. */
    unsigned corruptions;    /* A write or a read of an object of a remote log succeeds with wrong bytes. */
    uint64_t reset_ns;       /* If not 0, a request to a bucket that is down fails after at most this time. */
    bool is_down;            /* Requests time out. */
    bool ignores_conditions; /* If-None-Match has no effect. */
};
void sim_bucket_set_faults(struct sim_bucket *b, struct sim_bucket_faults faults);

struct sim_bucket_counts {
    uint64_t puts, gets, lists, deletes;
    uint64_t archive_deletes; /* Without those of the probe. */
    uint64_t put_bytes, get_bytes;
    uint64_t objects, stored_bytes; /* As of now. */
};
struct sim_bucket_counts sim_bucket_counts(const struct sim_bucket *b);

/* Names are relative to the URL, as in node/bucket/bucket.h. */
/* Calls `each` for the objects in name order, with their stored bytes. */
void sim_bucket_each(const struct sim_bucket *b,
                     void (*each)(void *data, const char *name, const void *bytes, size_t size), void *data);
/* Returns the stored bytes, or NULL. The pointer is valid until the bucket changes. */
const struct slice *sim_bucket_find(const struct sim_bucket *b, const char *name);
void sim_bucket_put(struct sim_bucket *b, const char *name, const void *data, size_t size);
/* Stores an object whose content is never read. */
void sim_bucket_touch(struct sim_bucket *b, const char *name);
/* These two return false if the object does not exist. `position` wraps around its size. */
bool sim_bucket_corrupt(struct sim_bucket *b, const char *name, uint64_t position);
bool sim_bucket_lose(struct sim_bucket *b, const char *name);

#endif
