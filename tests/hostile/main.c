/* Selects the attacks, and runs each in a copy of the process. See docs/internals/testing.md. */
#include "node/env/env_ops.h"
#include "tests/hostile/flood.h"
#include "tests/hostile/stored.h"
#include "tests/hostile_protocols.h"
#include <fnmatch.h>
#include <getopt.h>
#include <sys/wait.h>
#include <unistd.h>

#define USAGE                                                                                                \
    "usage: hostile [--only PATTERN] [--list] [--together] [--connections N] [--explain] [--sabotage]\n"     \
    "       hostile --stored FIRST[..LAST] [--explain] [--sabotage]\n"                                       \
    "FIRST and LAST are the seeds of attacks through stored definitions.\n"                                  \
    "PATTERN is an extended glob for PROTOCOL/TYPE/SHAPE/rights and PROTOCOL/TYPE/SHAPE/none.\n"

enum { NAME_SIZE = 160, ATTACKS_MAX = 16384, EXIT_USAGE = 2 };

#define X(name) extern const struct hostile_protocol hostile_##name;
HOSTILE_PROTOCOLS
#undef X

static struct {
    const char *pattern;
    unsigned connections;           /* 0 leaves the choice to each attack. */
    unsigned first_seed, last_seed; /* Not 0 for --stored. */
    int lists, runs_together, explains, sabotages;
} options = {.pattern = "*"};

static struct world world;
static struct attack attacks[ATTACKS_MAX];
static char names[ATTACKS_MAX][NAME_SIZE];
static unsigned attack_count;

static void select_type(const char *name, const struct hostile_protocol *p, unsigned type)
{
    if (p->shape_name(type, 0) == NULL)
        fail_msg("%s has no attack; add one to tests/hostile/protocols/%s.c", p->type_name(type), name);
    for (unsigned shape = 0; p->shape_name(type, shape) != NULL; shape++) {
        for (int has_rights = 1; has_rights >= 0; has_rights--) {
            assert_true(attack_count < ATTACKS_MAX);
            snprintf(names[attack_count], NAME_SIZE, "%s/%s/%s/%s", name, p->type_name(type),
                     p->shape_name(type, shape), has_rights ? "rights" : "none");
            if (fnmatch(options.pattern, names[attack_count], FNM_EXTMATCH) == 0)
                attacks[attack_count++] =
                    (struct attack){.protocol = p, .type = type, .shape = shape, .has_rights = has_rights};
        }
    }
}

static void select_protocol(const char *name, const struct hostile_protocol *p)
{
    for (unsigned type = 0; type < p->type_limit; type++)
        if (p->type_name(type) != NULL)
            select_type(name, p, type);
}

static void run(struct attack *first, unsigned count)
{
    if (options.sabotages)
        world.node.cluster.env->sabotage = SABOTAGE_SHARE_IGNORED;
    if (first->has_rights)
        world_grant_rights(&world);
    for (struct attack *a = first; a < first + count; a++) {
        a->node = &world.node;
        a->connections = HOSTILE_CONNECTIONS;
        memcpy(a->topic_id, world.topic_id, sizeof(a->topic_id));
        if (a->protocol->prepare != NULL)
            a->protocol->prepare(a);
        if (options.connections != 0)
            a->connections = options.connections;
    }
    flood_run(&world, first, count, options.explains);
}

static bool passes(const char *name, struct attack *first, unsigned count)
{
    int status;
    printf("%-64s ", name);
    pid_t child = fork();
    if (child == 0) {
        run(first, count);
        _exit(EXIT_SUCCESS);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    bool is_expected =
        options.sabotages ? WIFEXITED(status) && WEXITSTATUS(status) == EXIT_FAILURE : status == 0;
    if (!is_expected)
        printf("\nFAILED: %s%s\n", name, options.sabotages ? " has not exceeded the memory" : "");
    return is_expected;
}

static bool passes_stored(unsigned seed)
{
    int status;
    printf("%-8u ", seed);
    pid_t child = fork();
    if (child == 0) {
        if (options.sabotages)
            world.node.cluster.env->sabotage = SABOTAGE_SHARE_IGNORED;
        stored_run(seed, options.explains);
        _exit(EXIT_SUCCESS);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    if (status != 0 && !options.sabotages)
        printf("\nFAILED: hostile --stored %u\n", seed);
    return status == 0;
}

/* With the sabotage, the last part of an attack takes bob's share. A seed with a storm of dead letters omits
 * that part, so the first seed that fails is enough. */
static int attack_through_definitions(void)
{
    unsigned failures = 0;
    world_open(&world);
    stored_prepare(&world);
    printf("%-8s %8s %8s %8s %8s\n", "seed", "stored", "sent", "CPU ms", "allowed");
    for (unsigned seed = options.first_seed; seed <= options.last_seed; seed++) {
        failures += !passes_stored(seed);
        if (options.sabotages && failures > 0)
            return EXIT_SUCCESS;
    }
    if (options.sabotages)
        puts("FAILED: no seed has detected the sabotage");
    return failures == 0 && !options.sabotages ? EXIT_SUCCESS : EXIT_FAILURE;
}

static bool parse_seeds(const char *text)
{
    int count = sscanf(text, "%u..%u", &options.first_seed, &options.last_seed);
    if (count == 1)
        options.last_seed = options.first_seed;
    return count > 0 && options.first_seed > 0 && options.first_seed <= options.last_seed;
}

static bool parse_options(int argc, char **argv)
{
    const struct option known[] = {{"only", required_argument, NULL, 'o'},
                                   {"connections", required_argument, NULL, 'c'},
                                   {"stored", required_argument, NULL, 's'},
                                   {"list", no_argument, &options.lists, 1},
                                   {"together", no_argument, &options.runs_together, 1},
                                   {"explain", no_argument, &options.explains, 1},
                                   {"sabotage", no_argument, &options.sabotages, 1},
                                   {0}};
    for (int option; (option = getopt_long(argc, argv, "", known, NULL)) != -1;) {
        if (option == 'o')
            options.pattern = optarg;
        else if (option == 'c')
            options.connections = (unsigned)atoi(optarg);
        else if (option == 's' ? !parse_seeds(optarg) : option != 0)
            return false;
    }
    return optind == argc;
}

int main(int argc, char **argv)
{
    if (!parse_options(argc, argv)) {
        fputs(USAGE, stderr);
        return EXIT_USAGE;
    }
    setbuf(stdout, NULL);
    setenv("CMOCKA_TEST_ABORT", "1", 1); /* Outside a test case, cmocka otherwise prints no reason. */
    if (options.first_seed != 0)
        return attack_through_definitions();
#define X(name) select_protocol(#name, &hostile_##name);
    HOSTILE_PROTOCOLS
    if (attack_count == 0)
        fail_msg("no attack matches %s; each frontend needs a file in tests/hostile/protocols",
                 options.pattern);
    for (unsigned i = 0; i < attack_count && (options.lists || options.runs_together); i++)
        puts(names[i]);
    if (options.lists)
        return EXIT_SUCCESS;
    world_open(&world);
    printf("%-64s %8s %8s %8s\n", "attack", "handled", "heap MiB", "pause ms");
    if (options.runs_together)
        return passes("together", attacks, attack_count) ? EXIT_SUCCESS : EXIT_FAILURE;
    unsigned failures = 0;
    for (unsigned i = 0; i < attack_count; i++)
        failures += !passes(names[i], &attacks[i], 1);
    printf("%u attacks, %u failed\n", attack_count, failures);
    return failures == 0 ? EXIT_SUCCESS : EXIT_FAILURE;
}
