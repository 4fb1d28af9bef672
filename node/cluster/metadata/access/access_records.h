/* Converts users, ACLs and quotas between their structs and the protobuf records of commands and snapshots.
 * Unless a function states that it copies, its result points into its argument. */
#ifndef CLUSTER_METADATA_ACCESS_ACCESS_RECORDS_H
#define CLUSTER_METADATA_ACCESS_ACCESS_RECORDS_H

#include "node/cluster/metadata/access/metadata_access.h"

Flotilla__VerifierRecord verifier_encode(const struct scram_verifier *verifier);
bool verifier_record_is_valid(const Flotilla__VerifierRecord *record);
/* Copies a valid record. */
struct scram_verifier verifier_decode(const Flotilla__VerifierRecord *record);

/* `verifier` is storage for a part of the result. */
Flotilla__ImportedPasswordRecord imported_encode(const struct imported_password *imported,
                                                 Flotilla__VerifierRecord *verifier);
bool imported_record_is_valid(const Flotilla__ImportedPasswordRecord *record);
/* Copies a valid record. */
struct imported_password imported_decode(const Flotilla__ImportedPasswordRecord *record);

bool key_record_is_valid(const Flotilla__AccessKeyRecord *record);
/* Copies a valid record. */
struct access_key key_decode(const Flotilla__AccessKeyRecord *record);

/* The records of a list of users. `list` holds `count` items. Start with a zeroed struct. */
struct user_records {
    Flotilla__UserRecord **list;
    size_t count, capacity;
};
void user_records_add(struct user_records *records, const struct user_meta *user);
void user_records_close(struct user_records *records);
bool user_record_is_valid(const Flotilla__UserRecord *record);
/* Copies a valid record, except for its access keys. */
struct user_meta user_decode(const Flotilla__UserRecord *record);

Flotilla__AclRecord acl_encode(const struct acl *rule);
/* The result must pass acl_check before it is used. */
struct acl acl_decode(const Flotilla__AclRecord *record);

Flotilla__QuotaRecord quota_encode(const struct quota_meta *quota);
/* The result must pass quota_check before it is used. */
struct quota_meta quota_decode(const Flotilla__QuotaRecord *record);

#endif
