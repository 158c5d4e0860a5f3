/* What the kernel's ways of bringing pages of a mapped file in and out cost, each beside the others.
 *
 *     cc -O2 -pthread -o /tmp/kernel tests/bench/kernel.c -luring && /tmp/kernel FILE [MEGABYTES]
 *
 * FILE is made and removed. Each line has random pages per second, and the processor time of the whole machine for each.
 */
#define _GNU_SOURCE
#include <fcntl.h>
#include <liburing.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#define PAGE 4096L
#define PAGES 60000
#define IN_FLIGHT 64
#define CACHESTAT 451

static int file, direct;
static char *map;
static long bytes, order[PAGES], next;
static volatile char sink;

static void check(long result, const char *what) {
    if (result < 0) {
        perror(what);
        exit(1);
    }
}

static double seconds(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec + now.tv_nsec / 1e9;
}

/* Interrupts and the kernel's own threads count too. */
static double idle_seconds(void) {
    long idle, waiting;
    FILE *stat = fopen("/proc/stat", "r");
    check(fscanf(stat, "cpu %*d %*d %*d %ld %ld", &idle, &waiting) - 2, "/proc/stat");
    fclose(stat);
    return (double)(idle + waiting) / sysconf(_SC_CLK_TCK);
}

static void measure(const char *name, void (*work)(void)) {
    double idle = idle_seconds(), began = seconds();
    next = 0;
    work();
    double took = seconds() - began, busy = took * sysconf(_SC_NPROCESSORS_ONLN) - (idle_seconds() - idle);
    printf("%-52s %9.0f /s %6.1f us\n", name, PAGES / took, busy / PAGES * 1e6);
    fflush(stdout);
}

static void drop_all(void) {
    madvise(map, bytes, MADV_DONTNEED);
    posix_fadvise(file, 0, bytes, POSIX_FADV_DONTNEED);
}

static void through_ring(int from, unsigned length, int touches) {
    static char room[IN_FLIGHT][PAGE] __attribute__((aligned(PAGE)));
    struct io_uring ring;
    struct io_uring_cqe *done;
    check(io_uring_queue_init(IN_FLIGHT, &ring, IORING_SETUP_SINGLE_ISSUER | IORING_SETUP_DEFER_TASKRUN), "io_uring");
    for (long ended = 0; ended < PAGES;) {
        for (; next < PAGES && next - ended < IN_FLIGHT; next++) {
            struct io_uring_sqe *read = io_uring_get_sqe(&ring);
            io_uring_prep_read(read, from, room[next % IN_FLIGHT], length, order[next]);
            read->user_data = order[next];
        }
        io_uring_submit_and_wait(&ring, 1);
        for (; io_uring_peek_cqe(&ring, &done) == 0; ended++) {
            if (touches)
                sink = map[done->user_data];
            io_uring_cqe_seen(&ring, done);
        }
    }
    io_uring_queue_exit(&ring);
}

static void ring_direct(void) { through_ring(direct, PAGE, 0); }
static void ring_cached(void) { through_ring(file, 1, 1); }

static void faults(void) {
    for (long i = 0; i < PAGES; i++)
        sink = map[order[i]];
}

static void *populate(void *unused) {
    for (long i; (i = __atomic_fetch_add(&next, 1, __ATOMIC_RELAXED)) < PAGES;)
        madvise(map + order[i], PAGE, MADV_POPULATE_READ);
    return unused;
}

static void threads(void) {
    pthread_t all[IN_FLIGHT];
    for (int i = 0; i < IN_FLIGHT; i++)
        pthread_create(&all[i], NULL, populate, NULL);
    for (int i = 0; i < IN_FLIGHT; i++)
        pthread_join(all[i], NULL);
}

static void advice(void) {
    for (long i = 0; i < PAGES; i++) {
        for (; next < PAGES && next - i < IN_FLIGHT; next++)
            posix_fadvise(file, order[next], PAGE, POSIX_FADV_WILLNEED);
        sink = map[order[i]];
    }
}

static void ask_mincore(void) {
    unsigned char is_there;
    for (long i = 0; i < PAGES; i++)
        mincore(map + order[i], PAGE, &is_there);
}

static void ask_cachestat(void) {
    for (long i = 0; i < PAGES; i++) {
        unsigned long range[2] = {order[i], PAGE}, counts[5];
        syscall(CACHESTAT, file, range, counts, 0);
    }
}

static void page_out(void) {
    for (long i = 0; i < PAGES; i++)
        madvise(map + order[i], PAGE, MADV_PAGEOUT);
}

static void deactivate(void) {
    for (long i = 0; i < PAGES; i++)
        madvise(map + order[i], PAGE, MADV_COLD);
}

static void drop(long at, long length) {
    madvise(map + at, length, MADV_DONTNEED);
    posix_fadvise(file, at, length, POSIX_FADV_DONTNEED);
}

static void drop_singly(void) {
    for (long i = 0; i < PAGES; i++)
        drop(order[i], PAGE);
}

static void drop_ranges(void) {
    for (long at = 0; at < bytes; at += 64 * PAGE)
        drop(at, 64 * PAGE);
}

int main(int count, char **words) {
    check(count - 2, "usage: kernel FILE [MEGABYTES]");
    bytes = (count > 2 ? atol(words[2]) : 2048) << 20;
    check(bytes / PAGE - PAGES, "too few megabytes");
    check(file = open(words[1], O_RDWR | O_CREAT | O_EXCL, 0600), words[1]);
    check(direct = open(words[1], O_RDONLY | O_DIRECT), words[1]);
    unlink(words[1]);
    static char piece[1 << 20];
    memset(piece, 7, sizeof piece);
    for (long at = 0; at < bytes; at += sizeof piece)
        check(pwrite(file, piece, sizeof piece, at), "write");
    check(fsync(file), "fsync");
    check((long)(map = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0)), "mmap");
    madvise(map, bytes, MADV_RANDOM);
    posix_fadvise(file, 0, 0, POSIX_FADV_RANDOM);
    /* One page of each of equal parts of the file, shuffled: none comes twice. */
    long part = bytes / PAGE / PAGES;
    for (long i = 0; i < PAGES; i++) {
        long other = random() % (i + 1);
        order[i] = order[other];
        order[other] = (i * part + random() % part) * PAGE;
    }
    drop_all();
    measure("disk: O_DIRECT by io_uring, 64 in flight", ring_direct);
    measure("in: page faults, one at a time", faults);
    measure("is it there? mincore", ask_mincore);
    measure("is it there? cachestat", ask_cachestat);
    measure("out: MADV_COLD, which frees nothing yet", deactivate);
    measure("out: MADV_PAGEOUT, singly", page_out);
    drop_all();
    measure("in: MADV_POPULATE_READ, 64 threads", threads);
    measure("out: MADV_DONTNEED and FADV_DONTNEED, singly", drop_singly);
    drop_all();
    measure("in: FADV_WILLNEED, 64 in flight, one thread", advice);
    measure("out: the same two, over ranges of 256 KiB", drop_ranges);
    drop_all();
    measure("in: io_uring through the cache, 64 in flight", ring_cached);
}
