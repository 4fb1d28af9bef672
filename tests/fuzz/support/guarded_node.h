/* A simulated node that requires a login on every listener, for fuzz_logged_out.c. It has every kind of
 * credential, and the secret of each is random:
 *
 *   passwords       alice has SCRAM verifiers, and the user imported has a password hash of RabbitMQ
 *   access key      FLOTAAAAAAAAAAAAAAAA
 *   tokens          issuer https://issuer, audience flotilla, ES256 with the key id "key"; also OpenID
 * Connect cookies         their names end in 0000000000000001, and the key id 0 stands for the node's key
 *   peers           cluster id "test", and a shared secret
 *
 * The values that a client would copy from a response are constant, so that a stored input stays valid up to
 * the check of its secret. The server's part of a SCRAM nonce is 32 times "A". PBKDF2 has one iteration. */
#ifndef FUZZ_SUPPORT_GUARDED_NODE_H
#define FUZZ_SUPPORT_GUARDED_NODE_H

#include "tests/unit/support/local_nodes.h"

/* The name of a topic, a queue and a user. */
#define GUARDED_NAME "guarded-7c1e9b3f5a"

/* With `accepts_any_secret`, the last comparison of each mechanism succeeds, and a peer needs no TLS. */
void guarded_node_open(struct local_nodes *cluster, bool accepts_any_secret);

#endif
