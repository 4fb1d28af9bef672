/* Converts ACLs, filters and credentials to and from the JSON objects of the API. */
#ifndef PROTO_SECURITY_ACCESS_JSON_H
#define PROTO_SECURITY_ACCESS_JSON_H

#include "proto/security/acl.h"
#include "proto/security/scram.h"
#include <jansson.h>

/* The defaults for an object that should have every member: empty strings and invalid enums. */
extern const struct acl acl_blank;

/* Returns a new object without the strings that are NULL, or NULL if a string is not UTF-8. */
json_t *acl_to_json(const struct acl *acl);
/* Returns an ACL that refers to the object's strings. An absent member has its value in `defaults`. The
 * unknown name of an enum becomes 0, which acl_check and acl_check_filter reject. */
struct acl acl_from_json(const json_t *object, const struct acl *defaults);

/* Returns a new item of "credentials", for the salt and the iterations of `verifier`. */
json_t *credential_to_json(const struct scram_verifier *verifier, const uint8_t *salted_password);

#endif
