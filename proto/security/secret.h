/* Keeps a secret out of error messages when a user has given it in place of the path of its file. */
#ifndef PROTO_SECURITY_SECRET_H
#define PROTO_SECURITY_SECRET_H

/* Returns `path`, or a static placeholder if it looks like a token, a generated password or a PEM key. A
 * short password cannot be distinguished from a file name. */
const char *secret_safe_path(const char *path);

#endif
