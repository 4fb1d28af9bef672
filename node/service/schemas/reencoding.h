/* Encodes JSON with the schema id, and the Protobuf message type, of an existing key or value. The conversion
 * runs on a worker thread. Its errors reveal the schema, so the session needs the right to read it. */
#ifndef SERVICE_SCHEMAS_REENCODING_H
#define SERVICE_SCHEMAS_REENCODING_H

#include "node/env/async.h"
#include "node/env/decode_pool.h"
#include "node/service/service.h"
#include "proto/bytes.h"

struct reencoding {
    ASYNC_HEADER;

    /* Set by the caller, who zeroes the rest, and keeps these bytes in place until the callback. */
    const unsigned char *original; /* Includes the prefix. May be NULL. */
    size_t original_size;
    const char *json;

    /* Results. */
    struct bytes encoded; /* Includes the prefix. The caller closes it. */

    struct decode_job job; /* The remaining fields are private. */
    struct schema_unit *unit;
    const struct schema_format *format;
    void (*cb)(struct reencoding *r, int status);
    struct error failure; /* Written by the job. */
};

/* Fails with ERR_INVALID_ARGUMENT, ERR_UNKNOWN_SCHEMA, ERR_SCHEMA_DENIED or ERR_TOO_LARGE. */
void reencoding_start(const struct session *session, struct reencoding *r,
                      void (*cb)(struct reencoding *r, int status));

#endif
