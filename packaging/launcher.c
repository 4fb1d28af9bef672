/* The entry point of the self-contained archive, installed as bin/flotilla and bin/flotillad.
 *
 * An ELF file names its dynamic loader by an absolute path, but the archive may be unpacked anywhere. This
 * statically linked program therefore executes the archive's own loader, which loads libexec/NAME with the
 * libraries in lib/. It sets no environment variable, so child processes use the host's libraries. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <unistd.h>

enum { EXIT_CANNOT_RUN = 127, LOADER_ARGUMENTS = 7 };

static _Noreturn void fail(const char *action, const char *path)
{
    fprintf(stderr, "cannot %s %s: %s; unpack the complete archive and link to its bin/ programs\n", action,
            path, strerror(errno));
    exit(EXIT_CANNOT_RUN);
}

static char *join(const char *root, const char *directory, const char *name)
{
    char *path;
    if (asprintf(&path, "%s/%s%s", root, directory, name) < 0)
        fail("allocate a path in", root);
    return path;
}

/* Removes the last component from an absolute path and returns that component. */
static const char *split_last(char *path)
{
    char *slash = strrchr(path, '/');
    if (slash == NULL)
        return "";
    *slash = 0;
    return slash + 1;
}

int main(int argc, char **argv)
{
    /* Unlike /proc/self/exe, AT_EXECFN is available where /proc is not mounted. */
    const char *executed = (const char *)getauxval(AT_EXECFN);
    char *root = realpath(executed, NULL);
    if (root == NULL)
        fail("resolve", executed);
    const char *name = split_last(root);
    split_last(root);

    /* lib/loader/NAME is a link to the loader. The kernel names the process after it, as ps shows. */
    char *loader = join(root, "lib/loader/", name);
    char *const options[LOADER_ARGUMENTS] = {
        loader,
        "--inhibit-cache",
        "--library-path",
        join(root, "lib", ""),
        "--argv0",
        argv[0],
        join(root, "libexec/", name),
    };
    char **arguments = calloc(LOADER_ARGUMENTS + (size_t)argc, sizeof(*arguments));
    if (arguments == NULL)
        fail("allocate the arguments of", loader);
    memcpy(arguments, options, sizeof(options));
    for (int i = 1; i < argc; i++)
        arguments[LOADER_ARGUMENTS + i - 1] = argv[i];
    execv(loader, arguments);
    fail("run", loader);
}
