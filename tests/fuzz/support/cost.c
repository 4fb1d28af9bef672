/* Fails a fuzz target on an input that costs too much for its size. The linker routes every call of the
 * target through this file (--wrap), with libFuzzer and with fuzz_main.c.
 *
 * Each limit is the target's allowance from tests/fuzz/CMakeLists.txt plus a multiple of the input's size.
 * Heap memory and allocations do not depend on the machine. CPU time does, so its limit only catches loops
 * that allocate nothing and are slower by orders of magnitude. */
#include <errno.h>
#include <malloc.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/time.h>
#include <time.h>

#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
#define HAS_SANITIZER 1
#elif defined(__has_feature)
#if __has_feature(address_sanitizer) || __has_feature(thread_sanitizer)
#define HAS_SANITIZER 1
#endif
#endif

int __real_LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);
int __wrap_LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum cost { HEAP, ALLOCATIONS, CPU, COSTS };

#ifdef HAS_SANITIZER
enum { SLOWDOWN = 10 };
#else
enum { SLOWDOWN = 1 };
#endif

static const struct {
    const char *unit;
    int64_t allowance, per_byte;
} limits[COSTS] = {
    /* Parsed JSON is the most expensive format, with about 100 bytes for each byte. */
    [HEAP] = {"bytes of heap", (int64_t)FUZZ_HEAP_MIB << 20, 128},
    [ALLOCATIONS] = {"allocations", (int64_t)FUZZ_WORK * 100 * 1000, (int64_t)FUZZ_WORK * 16},
    [CPU] = {"us of CPU time", (int64_t)FUZZ_WORK *SLOWDOWN * 250 * 1000, (int64_t)FUZZ_WORK *SLOWDOWN * 4},
};

/* The state is global because malloc takes no context argument. */
static struct {
    atomic_bool is_measuring;
    size_t input_size;
    _Atomic int64_t start_us;
    _Atomic int64_t heap_bytes, allocations; /* Since the input began. */
    _Atomic int64_t worst_percent[COSTS];
} meter;

static void check(enum cost cost, int64_t used)
{
    int64_t limit = limits[cost].allowance + limits[cost].per_byte * (int64_t)meter.input_size;
    if (used * 100 / limit > meter.worst_percent[cost])
        meter.worst_percent[cost] = used * 100 / limit;
    if (used <= limit)
        return;
    meter.is_measuring = false;
    fprintf(stderr, "fuzz: an input of %zu bytes took %lld %s, and the limit is %lld\n", meter.input_size,
            (long long)used, limits[cost].unit, (long long)limit);
    abort();
}

/* The limits apply immediately, so the stack shows the allocation and the machine keeps its memory. */
static void count_allocation(size_t size)
{
    if (!meter.is_measuring)
        return;
    meter.heap_bytes += (int64_t)size;
    check(HEAP, meter.heap_bytes);
    check(ALLOCATIONS, ++meter.allocations);
}

static void count_release(size_t size)
{
    if (meter.is_measuring)
        meter.heap_bytes -= (int64_t)size;
}

#ifdef HAS_SANITIZER

/* GCC does not install sanitizer/allocator_interface.h. */
int __sanitizer_install_malloc_and_free_hooks(void (*on_malloc)(const volatile void *, size_t),
                                              void (*on_free)(const volatile void *));
int __sanitizer_get_ownership(const volatile void *block);
size_t __sanitizer_get_allocated_size(const volatile void *block);

static void on_malloc(const volatile void *block, size_t size)
{
    (void)block;
    count_allocation(size);
}

static void on_free(const volatile void *block)
{
    if (__sanitizer_get_ownership(block))
        count_release(__sanitizer_get_allocated_size(block));
}

__attribute__((constructor)) static void install_hooks(void)
{
    if (__sanitizer_install_malloc_and_free_hooks(on_malloc, on_free) == 0)
        abort();
}

#else

void *__libc_malloc(size_t size);
void *__libc_calloc(size_t count, size_t size);
void *__libc_realloc(void *block, size_t size);
void *__libc_memalign(size_t alignment, size_t size);
void __libc_free(void *block);

static void *counted(void *block)
{
    count_allocation(malloc_usable_size(block));
    return block;
}

void *malloc(size_t size)
{
    return counted(__libc_malloc(size));
}

void *calloc(size_t count, size_t size)
{
    return counted(__libc_calloc(count, size));
}

void *realloc(void *block, size_t size)
{
    count_release(malloc_usable_size(block));
    return counted(__libc_realloc(block, size));
}

void *aligned_alloc(size_t alignment, size_t size)
{
    return counted(__libc_memalign(alignment, size));
}

int posix_memalign(void **block, size_t alignment, size_t size)
{
    *block = aligned_alloc(alignment, size);
    return *block != NULL ? 0 : ENOMEM;
}

void free(void *block)
{
    count_release(malloc_usable_size(block));
    __libc_free(block);
}

#endif

static int64_t cpu_us(void)
{
    struct timespec t;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &t);
    return (int64_t)t.tv_sec * 1000 * 1000 + t.tv_nsec / 1000;
}

static void on_cpu_second(int signal)
{
    (void)signal;
    if (meter.is_measuring)
        check(CPU, cpu_us() - meter.start_us);
}

/* Ends an endless loop. libFuzzer's own timeout counts wall time, so it also fires on a busy machine. */
__attribute__((constructor)) static void watch_cpu(void)
{
    sigaction(SIGPROF, &(struct sigaction){.sa_handler = on_cpu_second, .sa_flags = SA_RESTART}, NULL);
    setitimer(ITIMER_PROF, &(struct itimerval){.it_interval.tv_sec = 1, .it_value.tv_sec = 1}, NULL);
}

__attribute__((destructor)) static void report(void)
{
    for (enum cost cost = 0; cost < COSTS; cost++)
        printf("fuzz: at most %lld%% of the limit on %s\n", (long long)meter.worst_percent[cost],
               limits[cost].unit);
}

int __wrap_LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    meter.start_us = cpu_us();
    meter.input_size = size;
    meter.heap_bytes = meter.allocations = 0;
    meter.is_measuring = true;
    int result = __real_LLVMFuzzerTestOneInput(data, size);
    meter.is_measuring = false;
    check(CPU, cpu_us() - meter.start_us);
    return result;
}
