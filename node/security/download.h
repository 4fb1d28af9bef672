/* Fetches a small document with libcurl, on a thread of its own: a slow server must occupy neither the event
 * loop nor a worker that syncs files. HTTPS certificates and host names are always verified, and redirects
 * are not followed. */
#ifndef SECURITY_DOWNLOAD_H
#define SECURITY_DOWNLOAD_H

#include "node/env/env.h"
#include "proto/bytes.h"
#include "proto/error.h"
#include <pthread.h>
#include <stdatomic.h>

enum { DOWNLOAD_MAX_BYTES = 1024 * 1024, DOWNLOAD_TIMEOUT_MS = 5000 };

struct download {
    /* Set by the caller. */
    const char *url;         /* Must have passed download_check_url. */
    const char *ca_file;     /* The CAs to trust; "" selects the system's. */
    const char *form;        /* If not NULL, the request is a POST with this body. */
    const char *credentials; /* USER:PASSWORD for Basic authentication, or NULL. */

    /* Results. The caller closes `body`. */
    struct bytes body;
    struct error error; /* Its code is 0 after success. */
    long status;        /* The HTTP status, or 0 if there was no response. */

    /* Private. */
    struct env *env;
    void (*cb)(struct download *d);
    pthread_t thread;
    bool has_thread;
    atomic_bool aborted;
    struct env_post post;
};

/* Initializes libcurl, which counts these calls. No download may run during download_library_close. */
void download_library_init(void);
void download_library_close(void);

/* Returns NULL if the URL is protected against tampering: it is https, http to a loopback address, or file,
 * and has no user name. Otherwise returns the reason. Sets `is_file` for a file URL. */
const char *download_check_url(const char *url, bool *is_file);
/* Fetches the document on the calling thread. */
void download_run(struct download *d);
/* Fetches the document in the background. `cb` runs on the event loop exactly once. */
void download_start(struct env *env, struct download *d, void (*cb)(struct download *d));
/* Makes a running download fail within about a second. */
void download_abort(struct download *d);

#endif
