/* The conventions that the services of AWS share: variables, URL encoding and XML responses. */
#ifndef BUCKET_AWS_H
#define BUCKET_AWS_H

#include "node/base/buf.h"
#include "node/config/config.h"
#include "proto/bytes.h"

/* Returns the variable's value, or NULL if it is missing or empty. */
const char *aws_variable(const struct archive_config *config, const char *name);
/* Returns the domain of the region's endpoints, such as "amazonaws.com". */
const char *aws_domain(const char *region);

/* These append to a text. They keep a zero after it, which `size` does not count. */
__attribute__((format(printf, 2, 3))) void aws_append(struct bytes *text, const char *format, ...);
/* Percent-encodes all but the unreserved characters of RFC 3986, and those in `kept`. */
void aws_append_encoded(struct bytes *text, const char *value, const char *kept);

/* Finds the next element with this name at or after `*position`, which may be NULL, and advances the position
 * past it. Writes its text, which is empty if there is none or it does not fit. Returns false if there is no
 * such element. This suffices for the responses of S3 and STS, whose leaves have no attributes. */
bool aws_xml_text(struct slice xml, size_t *position, const char *name, char *out, size_t out_size);

#endif
