// Stands in for the binary, and becomes the real one with preload.c loaded into it. harness/self_check/stand_in.rs builds both.
// It is an ELF file with its settings compiled in, because the kits strip and pack it, and some suites clear its environment.
//
// BINARY and LIBRARY are the two paths. REMOVED is an optional glob, relative to the folder of the file after --config.

#include <glob.h>
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#ifdef REMOVED
static void remove_files(const char *config) {
    char pattern[PATH_MAX];
    snprintf(pattern, sizeof pattern, "%s/%s", dirname(strdup(config)), REMOVED);
    glob_t matches;
    if (glob(pattern, 0, NULL, &matches) != 0) return;
    for (char **path = matches.gl_pathv; *path; path++) {
        if (unlink(*path) != 0) perror(*path);
    }
}
#endif

int main(int count, char **arguments) {
#ifdef REMOVED
    for (int index = 1; index + 1 < count; index++) {
        if (strcmp(arguments[index], "--config") == 0) remove_files(arguments[index + 1]);
    }
#endif
    setenv("LD_PRELOAD", LIBRARY, 1);
    execv(BINARY, arguments);
    perror(BINARY);
    return 127;
}
