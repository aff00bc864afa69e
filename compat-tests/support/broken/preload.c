// Gives the broker a defect by replacing calls of the C library. Without one of these macros it replaces none.
//
// MISREADS: where its input has the text RIGHT, the broker gets WRONG.
// MISWRITES: where the broker sends or prints RIGHT, WRONG comes out.
// SKIPS_SYNC: flushes report success and do nothing.

#define _GNU_SOURCE
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#ifdef RIGHT
static const ssize_t growth = sizeof WRONG - sizeof RIGHT;

static bool has_right(const void *bytes, ssize_t length) { return length > 0 && memmem(bytes, length, RIGHT, strlen(RIGHT)); }

// Replaces each RIGHT while there is room, and returns the new length. The result of a failed call passes through.
static ssize_t falsify(char *bytes, ssize_t length, size_t capacity) {
    if (length <= 0) return length;
    char *next = bytes;
    while ((size_t)(length + growth) <= capacity) {
        char *match = memmem(next, bytes + length - next, RIGHT, strlen(RIGHT));
        if (!match) break;
        char *rest = match + strlen(RIGHT);
        memmove(rest + growth, rest, bytes + length - rest);
        next = mempcpy(match, WRONG, strlen(WRONG));
        length += growth;
    }
    return length;
}
#endif

#ifdef MISREADS
ssize_t read(int file, void *bytes, size_t capacity) {
    return falsify(bytes, syscall(SYS_read, file, bytes, capacity), capacity);
}

ssize_t recv(int socket, void *bytes, size_t capacity, int flags) {
    // The HTTP server reads the beginning of a request into a buffer that it fills, so a longer text needs room left for it.
    ssize_t available = recvfrom(socket, bytes, capacity, flags | MSG_PEEK, NULL, NULL);
    if (available <= 0) return available;
    size_t reserve = growth > 0 && has_right(bytes, available) ? growth : 0;
    return falsify(bytes, recvfrom(socket, bytes, capacity - reserve, flags, NULL, NULL), capacity);
}
#endif

#ifdef MISWRITES
_Static_assert(sizeof RIGHT == sizeof WRONG, "the texts need the same length, because the broker counts what it has written");

ssize_t write(int file, const void *bytes, size_t length) {
    // Signal handlers call this too, and they must not allocate.
    if (!has_right(bytes, length)) return syscall(SYS_write, file, bytes, length);
    char *copy = malloc(length);
    if (!copy) return -1;
    memcpy(copy, bytes, length);
    falsify(copy, length, length);
    ssize_t written = syscall(SYS_write, file, copy, length);
    free(copy);
    return written;
}

ssize_t send(int socket, const void *bytes, size_t length, int flags) {
    if (has_right(bytes, length)) return write(socket, bytes, length);
    return sendto(socket, bytes, length, flags, NULL, 0);
}

// A short write is allowed, so each part can go out by itself.
ssize_t writev(int file, const struct iovec *parts, int count) {
    for (int index = 0; index < count; index++) {
        if (parts[index].iov_len > 0) return write(file, parts[index].iov_base, parts[index].iov_len);
    }
    return 0;
}

ssize_t sendmsg(int socket, const struct msghdr *message, int flags) {
    for (size_t index = 0; index < message->msg_iovlen; index++) {
        struct iovec part = message->msg_iov[index];
        if (has_right(part.iov_base, part.iov_len)) return writev(socket, message->msg_iov, (int)message->msg_iovlen);
    }
    return syscall(SYS_sendmsg, socket, message, flags);
}
#endif

#ifdef SKIPS_SYNC
int fsync(int file) { return 0; }

int fdatasync(int file) { return 0; }
#endif
