/* What the operations on users, ACLs and quotas share. */
#ifndef API_OPERATIONS_ACCESS_ACCESS_H
#define API_OPERATIONS_ACCESS_ACCESS_H

#include "node/api/operations/admin.h"
#include "node/service/access/access_admin.h"

#define ACCESS_CHANGE_FIELDS                                                                                 \
    INTEGER("metadata_version", OPTIONAL, "A version of the cluster's metadata that contains the change."),  \
        STRING("warning", OPTIONAL, "Names the live nodes on which the change may not be in effect yet.")

extern const struct field acl_fields[], quota_fields[];

/* Ends a change. Takes over `result`, and adds ACCESS_CHANGE_FIELDS to it. */
void api_finish_access(struct admin_req *req, int status, json_t *result);
/* Adds a rule to a struct api_page. */
void api_add_acl(void *page, const struct acl *rule);
/* Adds the quotas that name `user`, or all if it is NULL, to the page. Returns 0 or an error. */
int api_add_quotas(struct api_call *call, const char *user, struct api_page *page);

#endif
