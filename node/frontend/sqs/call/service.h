/* The AWS services on the SQS port. An action of any of them takes and returns JSON (call.h), and the tables
 * here tell ../query.h how the query protocol spells that JSON. Internal to the frontend. */
#ifndef FRONTEND_SQS_CALL_SERVICE_H
#define FRONTEND_SQS_CALL_SERVICE_H

#include "node/frontend/sqs/call/call.h"

/* Describes every member with this name, at any depth of any input or output. Strings and structures need no
 * row, and neither do the numbers, booleans and unflattened lists of an output. */
struct sqs_member {
    const char *name;
    enum { MEMBER_INTEGER, MEMBER_BOOLEAN, MEMBER_LIST, MEMBER_MAP } kind;
    /* If not NULL, the list or map is flattened: each element has this name, in which a leading "*" stands
     * for the action. Otherwise the elements are named "member" or "entry", within an element `name`. */
    const char *flattened;
    const char *key, *value; /* The names of the two parts of a map's entry. */
};

/* The wire form of sqs_error.type. */
struct sqs_error_kind {
    const char *type;
    unsigned status;
    const char *query_code;
};

/* The lists end with NULL, or with a row that begins with NULL. */
struct sqs_service {
    const char *name;    /* As in the scope of a signature and in an ARN. */
    const char *version; /* The parameter Version. */
    const char *xml_namespace;
    const struct sqs_action *const *actions;
    const struct sqs_member *members;
    /* These precede the kinds that all services share (errors.c). Any other type has the status 400, and is
     * its own code. */
    const struct sqs_error_kind *errors;
};

#endif
