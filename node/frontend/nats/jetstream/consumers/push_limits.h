/* The two limits on a pusher's bytes: flow control and the rate. Both let a message through while any credit
 * is left, so a message of any size can pass. All functions are pure. */
#ifndef FRONTEND_NATS_JETSTREAM_CONSUMERS_PUSH_LIMITS_H
#define FRONTEND_NATS_JETSTREAM_CONSUMERS_PUSH_LIMITS_H

#include <stdbool.h>
#include <stdint.h>

/* As in NATS, the window starts at 2 MiB, and each response doubles it, up to 32 MiB. A zeroed struct is a
 * new window. */
struct js_window {
    uint64_t unconfirmed_bytes; /* The caller adds each message. */
    uint64_t requested_bytes;   /* The part that the pending request covers; 0 if there is none. */
    unsigned doublings;
};
uint64_t js_window_credit(const struct js_window *w);
/* Returns true if a request must be sent. The caller then sets `requested_bytes`. */
bool js_window_needs_request(const struct js_window *w);
void js_window_confirm(struct js_window *w);

/* A token bucket. The caller sets the first two fields. A zeroed struct has no limit, and the bucket starts
 * full. */
struct js_rate {
    uint64_t bits_per_s, burst_bytes;
    uint64_t full_ns; /* The time at which the bucket is full again. */
};
uint64_t js_rate_credit(const struct js_rate *r, uint64_t now_ns);
/* Returns a time at which there is credit again, if there is none now. */
uint64_t js_rate_resume_ns(const struct js_rate *r);
void js_rate_charge(struct js_rate *r, uint64_t now_ns, uint64_t bytes);

#endif
