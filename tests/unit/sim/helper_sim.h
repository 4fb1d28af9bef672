/* A simple network peer for tests. A talker listens on port 9000, counts and optionally echoes the bytes that
 * it receives, and can connect to another talker. */
#ifndef UNIT_SIM_HELPER_SIM_H
#define UNIT_SIM_HELPER_SIM_H

#include "tests/sim/env/env_sim.h"
#include <stdint.h>

#include "tests/runner/c_test.h"

#define US     UINT64_C(1000)
#define MS     UINT64_C(1000000)
#define SECOND UINT64_C(1000000000)

enum { TALKER_PORT = 9000 };

struct talker {
    struct env *env;
    struct env_listener *listener;
    struct env_stream *in;  /* The accepted connection. */
    struct env_stream *out; /* The outgoing connection. */
    bool connected;
    int connect_status;
    unsigned char space[1000];
    bool echo;
    size_t received;   /* Number of bytes received on both connections. */
    uint64_t checksum; /* Order-sensitive checksum of the received bytes. */
    int in_status;     /* Error that ended reading from `in`, or 0. */
    int out_status;
    unsigned written; /* Number of successful writes. */
    unsigned failed;
    int write_status; /* Status of the last failed write. */
    bool closed;
};

void talker_start(struct talker *t, struct env *env);
void talker_connect(struct talker *t, const char *host);
/* Sends `size` bytes whose values count up from `first`. */
void talker_send(struct talker *t, struct env_stream *stream, unsigned char first, size_t size);
void talker_close(struct talker *t);

/* Returns true once the connection attempt has completed. Use it with sim_run_until. */
bool talker_connect_ended(void *talker);

#endif
