/* Compares ways to move a value from a TCP socket into a mapped file, as SET of a large value does.
 *
 *     cc -O2 -pthread -o /tmp/receiving tests/bench/receiving.c && /tmp/receiving FILE [KILOBYTES]
 *
 * FILE is made and removed. Each figure is the receiver's processor time for one value: the median of rounds in which the ways take turns.
 */
#define _GNU_SOURCE
#include <fcntl.h>
#include <netinet/in.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

#define VALUES 40
#define CLIENTS 4
#define ROUNDS 9
#define COUNT(array) (int)(sizeof(array) / sizeof(*(array)))

static int file, receiver, sender, pipe_ends[2];
static long value_bytes;
static char *map, *buffers;

static long check(long result, const char *call) {
    if (result < 0) {
        perror(call);
        exit(1);
    }
    return result;
}

static void *send_values(void *unused) {
    char *value = memset(malloc(value_bytes), 'v', value_bytes), request;
    while (read(sender, &request, 1) == 1)
        check(write(sender, value, value_bytes), "write");
    return unused;
}

static void connect_sender(void) {
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t size = sizeof address;
    int listener = check(socket(AF_INET, SOCK_STREAM, 0), "socket");
    pthread_t thread;
    check(bind(listener, (void *)&address, size), "bind");
    check(listen(listener, 1), "listen");
    check(getsockname(listener, (void *)&address, &size), "getsockname");
    sender = check(socket(AF_INET, SOCK_STREAM, 0), "socket");
    check(connect(sender, (void *)&address, size), "connect");
    receiver = check(accept(listener, NULL, NULL), "accept");
    check(-pthread_create(&thread, NULL, send_values, NULL), "pthread_create");
}

static void receive(char *into) {
    for (long done = 0; done < value_bytes;)
        done += check(read(receiver, into + done, value_bytes - done), "read");
}

/* Each client has a read buffer of its own. */
static char *buffer_for(long at) { return buffers + at / value_bytes % CLIENTS * value_bytes; }

static void by_pwrite(long at) {
    receive(buffer_for(at));
    check(pwrite(file, buffer_for(at), value_bytes, at), "pwrite");
}

static void by_memcpy(long at) {
    receive(buffer_for(at));
    memcpy(map + at, buffer_for(at), value_bytes);
}

static void directly(long at) { receive(map + at); }

static void after_populating(long at) {
    check(madvise(map + at, value_bytes, MADV_POPULATE_WRITE), "madvise");
    receive(map + at);
}

static void by_splice(long at) {
    for (long end = at + value_bytes; at < end;)
        for (long left = check(splice(receiver, NULL, pipe_ends[1], NULL, end - at, 0), "splice"); left > 0;)
            left -= check(splice(pipe_ends[0], NULL, file, &at, left, 0), "splice");
}

/* Returns microseconds for each value. */
static double fill(void (*way)(long)) {
    struct timespec began, ended;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &began);
    for (long value = 0; value < VALUES; value++) {
        check(write(receiver, "", 1), "write");
        way(value * value_bytes);
    }
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &ended);
    return ((ended.tv_sec - began.tv_sec) * 1e6 + (ended.tv_nsec - began.tv_nsec) / 1e3) / VALUES;
}

static int compare(const void *one, const void *other) { return (*(double *)one > *(double *)other) - (*(double *)one < *(double *)other); }

int main(int count, char **arguments) {
    static const struct {
        const char *name;
        void (*way)(long);
    } ways[] = {
        {"into a buffer, then pwrite", by_pwrite},
        {"into a buffer, then memcpy", by_memcpy},
        {"into the mapping", directly},
        {"into the mapping, populated first", after_populating},
        {"splice through a pipe", by_splice},
    };
    static const char *pages[] = {"new", "dirty", "written back"};
    static double times[COUNT(ways)][COUNT(pages)][ROUNDS];
    value_bytes = (count > 2 ? atol(arguments[2]) : 1024) << 10;
    if (count < 2 || value_bytes <= 0 || value_bytes % sysconf(_SC_PAGESIZE)) {
        fprintf(stderr, "usage: %s FILE [KILOBYTES]   (a value must fill whole pages)\n", arguments[0]);
        return 2;
    }
    long bytes = VALUES * value_bytes;
    file = check(open(arguments[1], O_RDWR | O_CREAT | O_EXCL, 0600), arguments[1]);
    unlink(arguments[1]);
    map = (char *)check((long)mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0), "mmap");
    check(madvise(map, bytes, MADV_RANDOM), "madvise");
    buffers = memset(malloc(CLIENTS * value_bytes), 0, CLIENTS * value_bytes);
    check(pipe(pipe_ends), "pipe");
    check(fcntl(pipe_ends[0], F_SETPIPE_SZ, 1 << 20), "F_SETPIPE_SZ");
    connect_sender();

    for (int round = 0; round < ROUNDS; round++)
        for (int way = 0; way < COUNT(ways); way++) {
            check(ftruncate(file, 0), "ftruncate");
            check(fallocate(file, 0, 0, bytes), "fallocate");
            times[way][0][round] = fill(ways[way].way);
            times[way][1][round] = fill(ways[way].way);
            check(fdatasync(file), "fdatasync");
            times[way][2][round] = fill(ways[way].way);
        }

    printf("%-36s %14s %14s %14s\n", "us for a value; the pages are", pages[0], pages[1], pages[2]);
    for (int way = 0; way < COUNT(ways); way++) {
        printf("%-36s", ways[way].name);
        for (int state = 0; state < COUNT(pages); state++) {
            qsort(times[way][state], ROUNDS, sizeof(double), compare);
            printf(" %14.0f", times[way][state][ROUNDS / 2]);
        }
        putchar('\n');
    }
}
