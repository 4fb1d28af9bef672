/* The certificate revocation list (CRL) of an authority, which is the PEM file ca.crl in its directory.
 *
 * Invariants: an entry is never removed, and each version has a higher CRL number than the previous one. The
 * list's nextUpdate is the expiry of the authority, so the CA's key is needed only to revoke. */
#ifndef CLI_INIT_CRL_H
#define CLI_INIT_CRL_H

#include "client/cli/init/certificates.h"

/* Writes the first, empty list of a new authority. */
bool crl_create(const struct authority *authority, struct error *error);
/* Signs the same entries again, after the authority's expiry has changed. */
bool crl_reissue(const struct authority *authority, struct error *error);
/* Revokes the certificate, and every other one that the authority has issued for the same key, because a
 * renewal keeps the key. Sets `*added` to the number of new entries. */
bool crl_revoke(const struct authority *authority, X509 *certificate, unsigned *added, struct error *error);
/* Returns true unless the list has the certificate or cannot be read. */
bool crl_check_not_revoked(const struct authority *authority, X509 *certificate, struct error *error);
/* Copies the authority's list to a file, which it creates or replaces. */
bool crl_copy(const struct authority *authority, const char *path, struct error *error);

#endif
