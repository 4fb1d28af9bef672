/* The life cycle of the inspector, and its access to buckets. */
#include "node/service/backup/internal.h"
#include "node/session/authorize.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

void inspector_start(struct service *s)
{
    s->inspector = memory_zalloc(sizeof *s->inspector);
}

void inspector_stop(struct service *s)
{
    verification_destroy(s->inspector->verification);
    free(s->inspector);
    s->inspector = NULL;
}

int inspector_authorize(const struct session *session, enum acl_operation operation, struct error *error)
{
    int status = authorize(session, operation, ACL_CLUSTER, ACL_CLUSTER_NAME);
    if (status == 0 && (session->service->draining || session->service->inspector == NULL))
        status = ERR_SHUTTING_DOWN;
    return status != 0 ? error_set_code(error, status) : 0;
}

static size_t path_size(const char *url)
{
    size_t size = strcspn(url, "?");
    while (size > 0 && url[size - 1] == '/')
        size--;
    return size;
}

/* A URL may be another spelling of the cluster's own, so only the paths are compared. */
bool inspector_is_own_archive(const struct service *s, const char *url)
{
    const char *own = s->config->archive.url;
    size_t size = path_size(own);
    return s->backup != NULL && (url == NULL || (path_size(url) == size && memcmp(url, own, size) == 0));
}

int inspector_open_bucket(struct service *s, const char *url, struct bucket **bucket, struct error *error)
{
    if (url != NULL && strcmp(url, s->config->archive.url) != 0) {
        const struct bucket_options options = {
            .env = s->env, .logger = s->logger, .url = url, .config = &s->config->archive};
        return bucket_open(&options, bucket, error);
    }
    if ((*bucket = s->bucket) != NULL)
        return 0;
    return error_set(error, ERR_INVALID_CONFIG,
                     "the node lacks the setting archive; give the URL of an archive");
}

void inspector_close_bucket(struct service *s, struct bucket *bucket)
{
    if (bucket != s->bucket)
        bucket_close(bucket);
}
