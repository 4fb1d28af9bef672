/* An LD_PRELOAD library that poses as a control group. While the file $MEMORY_FAULT_TRIGGER exists, the node
 * takes the number in it for its memory limit, in bytes. Nothing enforces that limit. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

uint64_t uv_get_constrained_memory(void);
uint64_t uv_get_constrained_memory(void)
{
    const char *trigger = getenv("MEMORY_FAULT_TRIGGER");
    FILE *f = trigger != NULL ? fopen(trigger, "re") : NULL;
    if (f == NULL) {
        return 0;
    }

    uint64_t limit_bytes;
    int count = fscanf(f, "%" SCNu64, &limit_bytes);
    fclose(f);
    return count == 1 ? limit_bytes : 0;
}
