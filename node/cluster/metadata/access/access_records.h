/* Converts credentials, ACLs and quotas between their structs and the protobuf records of commands and
 * snapshots. Each result points into its argument. */
#ifndef CLUSTER_METADATA_ACCESS_ACCESS_RECORDS_H
#define CLUSTER_METADATA_ACCESS_ACCESS_RECORDS_H

#include "node/cluster/metadata/access/metadata_access.h"

Flotilla__VerifierRecord verifier_encode(const struct scram_verifier *verifier);
bool verifier_record_is_valid(const Flotilla__VerifierRecord *record);

/* `verifier` is storage for a part of the result. */
Flotilla__ImportedPasswordRecord imported_encode(const struct imported_password *imported,
                                                 Flotilla__VerifierRecord *verifier);
bool imported_record_is_valid(const Flotilla__ImportedPasswordRecord *record);

bool key_record_is_valid(const Flotilla__AccessKeyRecord *record);

bool user_record_is_valid(const Flotilla__UserRecord *record);

/* A shallow copy of a valid user, whose lists can change. The struct must stay in place. */
struct user_draft {
    Flotilla__UserRecord record;
    Flotilla__VerifierRecord *verifiers[SCRAM_MECHANISMS];
    Flotilla__AccessKeyRecord *keys[USER_KEYS_MAX];
};
/* A NULL `from` starts an empty record. */
void user_draft_init(struct user_draft *d, const Flotilla__UserRecord *from);
/* A NULL `verifier` removes that of the mechanism. */
void user_draft_set_verifier(struct user_draft *d, enum scram_mechanism mechanism,
                             Flotilla__VerifierRecord *verifier);

Flotilla__AclRecord acl_encode(const struct acl *rule);
/* The result must pass acl_check before it is used. */
struct acl acl_decode(const Flotilla__AclRecord *record);

Flotilla__QuotaRecord quota_encode(const struct quota_meta *quota);
/* The result must pass quota_check before it is used. */
struct quota_meta quota_decode(const Flotilla__QuotaRecord *record);

#endif
