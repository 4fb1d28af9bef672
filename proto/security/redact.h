#ifndef PROTO_SECURITY_REDACT_H
#define PROTO_SECURITY_REDACT_H

/* Returns a copy of the text, which the caller frees. Each HTTP or S3 URL in it keeps only its scheme, host
 * and port, because any other part can hold a credential. A URL of another scheme is shortened if it has a
 * user. "/..." marks a URL that was shortened. */
char *redact_urls(const char *text);

#endif
