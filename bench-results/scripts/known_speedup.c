/* known_speedup THREADS SERIAL PARALLEL: prints the jobs per second of a program that follows Amdahl's law.
 *
 * The main thread does SERIAL steps of each job, and the workers then share PARALLEL steps.
 * Without arguments, the program spins for ever, which keeps a CPU from halting.
 */
#include <pthread.h>
#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

enum { MAX_THREADS = 64, MIN_JOBS = 4 };

static sem_t started[MAX_THREADS], finished;
static long steps_per_worker;

static void compute(long steps) {
    unsigned long value = 3;
    for (long step = 0; step < steps; step++) __asm__ volatile("imul %0, %0" : "+r"(value));
}

static void *work(void *start) {
    for (;;) {
        while (sem_wait(start) != 0) {
        }
        compute(steps_per_worker);
        sem_post(&finished);
    }
    return NULL;
}

static void run_job(int threads, long serial_steps) {
    compute(serial_steps);
    for (int index = 0; index < threads; index++) sem_post(&started[index]);
    for (int done = 0; done < threads;) done += sem_wait(&finished) == 0;
}

static double seconds(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec + time.tv_nsec * 1e-9;
}

int main(int argc, char **argv) {
    while (argc == 1) __builtin_ia32_pause();
    int threads = atoi(argv[1]), jobs = 0;
    if (argc != 4 || threads < 1 || threads > MAX_THREADS) return 2;
    steps_per_worker = atol(argv[3]) / threads;
    sem_init(&finished, 0, 0);
    for (int index = 0; index < threads; index++) {
        pthread_t thread;
        sem_init(&started[index], 0, 0);
        pthread_create(&thread, NULL, work, &started[index]);
    }
    run_job(threads, atol(argv[2]));
    double began = seconds();
    for (; jobs < MIN_JOBS || seconds() - began < 0.04; jobs++) run_job(threads, atol(argv[2]));
    printf("%f\n", jobs / (seconds() - began));
    return 0;
}
