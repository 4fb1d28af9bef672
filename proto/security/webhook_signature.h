/* The symmetric signatures of Standard Webhooks 1.0.0 (https://www.standardwebhooks.com/): HMAC-SHA256 over
 * "ID.TIMESTAMP.BODY". `secrets` is one secret, or during a rotation two with a comma between them. A secret
 * is "whsec_" and 24 to 64 bytes in base64. All functions are pure. */
#ifndef PROTO_SECURITY_WEBHOOK_SIGNATURE_H
#define PROTO_SECURITY_WEBHOOK_SIGNATURE_H

#include "proto/bytes.h"

bool webhook_secrets_are_valid(const char *secrets);
/* Appends the value of the header webhook-signature, with one signature for each secret. */
void webhook_sign(const char *secrets, const char *id, const char *timestamp, const void *body,
                  size_t body_size, struct bytes *out);

#endif
