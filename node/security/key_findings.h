/* What an operator must know about the node's certificates, CAs and revocation lists. The status, the alerts
 * and `flotilla doctor` all report these findings, so they agree. */
#ifndef SECURITY_KEY_FINDINGS_H
#define SECURITY_KEY_FINDINGS_H

/* A finding begins that many days before an expiry, but no earlier than in that last part of the lifetime.
 * The warning thus comes after the last third has begun, in which cert-manager and certbot renew. */
enum { KEY_WARNING_DAYS = 28, KEY_WARNING_PERCENT = 30, KEY_IMMINENT_DAYS = 2, KEY_IMMINENT_PERCENT = 10 };

#define KEY_RENEWAL_ADVICE                                                                                   \
    "Run `flotilla cert renew flotilla-cluster` where flotilla init ran, and copy each node's .crt and "     \
    ".crl files to it. If the file is from another CA, get a new one there. No restart is needed."
#define KEY_REPLACEMENT_ADVICE                                                                               \
    "Run that command where flotilla init ran, and copy node.crt and node.key to the node. If the "          \
    "certificate is from another CA, get a new one there."

enum key_finding {
    KEY_EXPIRING,        /* A certificate or a CA is due for renewal. */
    KEY_EXPIRY_IMMINENT, /* It is about to expire. */
    KEY_EXPIRED,
    KEY_CRL_DUE,        /* A revocation list is near or past its next update. */
    KEY_REVOKED,        /* The node's own certificate is revoked. */
    KEY_RELOAD_FAILING, /* The files on disk are unusable, so the node could not restart. */
    KEY_FINDINGS
};

/* `message` names the setting, and is valid during the call. */
typedef void (*key_finding_visitor)(void *data, enum key_finding finding, const char *message);

#endif
