#include "node/consensus/recovery/catchup_pace.h"

enum { GAIN = 4 };

uint64_t catchup_pace_next(struct slow_start *s, uint64_t now_ns, uint64_t here_per_s, uint64_t there_per_s)
{
    uint64_t rate = slow_start_next(s, now_ns, CATCHUP_FIRST_BYTES_PER_S);
    uint64_t gains = GAIN * (here_per_s > there_per_s ? here_per_s : there_per_s);
    if (here_per_s == 0)
        return UINT64_MAX;
    return rate > gains ? rate : gains;
}
