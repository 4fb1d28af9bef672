/* Converts between JSON and keys or values that start with a schema id (proto/contract.h).
 *
 * A codec reads schemas and their references from the registry, so its calls can block. Only one thread at a
 * time may use it. The functions return 0 or a library error, which `error` explains. CODEC_ERR_CONTENT is
 * about the data alone. Any other error, such as an outage or a missing right, says nothing about the data.
 */
#ifndef CLI_SCHEMAS_CODEC_H
#define CLI_SCHEMAS_CODEC_H

#include "flotilla_schemas.h"
#include "proto/contract.h"
#include "proto/error.h"

enum { CODEC_ERR_CONTENT = FLOTILLA_ERR_CONTRACT_VIOLATED };
/* The `retry_ms` of a reader. Binary data can look like a prefix, and must not cost a request per message. */
enum { CODEC_RETRY_MS = 30 * 1000 };

struct encoder;

/* `timeout_ms` applies to each request. After failing to read an id, the codec returns the same error for
 * `retry_ms` without a request. The client must exist during all calls but codec_destroy. */
struct codec *codec_create(struct flotilla_client *client, int timeout_ms, int retry_ms);
void codec_destroy(struct codec *codec); /* Accepts NULL. */

/* Replaces the content of `json`. The data must have a prefix. An id that does not exist is bad content. */
int codec_decode(struct codec *codec, const void *data, size_t size, struct bytes *json, struct error *error);
/* Works likewise, but leaves `json` unchanged for a JSON Schema. Sets `is_unknown` if the id does not exist.
 */
int codec_decode_binary(struct codec *codec, const void *data, size_t size, struct bytes *json,
                        bool *is_unknown, struct error *error);

/* Reads the schema SUBJECT or SUBJECT:VERSION. `type` names a Protobuf message; NULL selects the first one.
 * The encoder keeps this version, and needs neither the codec nor the registry afterwards. */
int encoder_create(struct encoder **out, struct codec *codec, const char *name, const char *type,
                   struct error *error);
void encoder_destroy(struct encoder *encoder); /* Accepts NULL. */
/* Replaces `*data` and `*size`, which are JSON, with the encoded form, which is valid until the next call.
 * Changes nothing if `encoder` or `*data` is NULL. The only error is CODEC_ERR_CONTENT. */
int encoder_encode(struct encoder *encoder, const void **data, size_t *size, struct error *error);

#endif
