/* Turns BUCKET/PREFIX?endpoint=URL&region=REGION, and the AWS variables, into the address of requests. */
#ifndef BUCKET_S3_LOCATION_H
#define BUCKET_S3_LOCATION_H

#include "node/config/config.h"
#include "node/security/sigv4.h"

struct s3_location {
    char bucket[256];
    char prefix[CONFIG_PATH_SIZE]; /* Empty, or ends with a slash. */
    char region[SIGV4_REGION_MAX + 1];
    bool is_https;
    char host[400];     /* With the port, if there is one. */
    bool is_path_style; /* The bucket begins the path, instead of the host. */
};

/* `text` follows "s3://". Returns NULL, or a static text that explains its fault. */
const char *s3_location_parse(struct s3_location *l, const char *text, const struct archive_config *config);

#endif
