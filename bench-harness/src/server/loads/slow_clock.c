/* Makes the clocks of a process almost stand still. It is preloaded into a server under callgrind,
   whose periodic jobs and time slices would otherwise grow with the simulation's delay. */
#include <stdint.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum { CLOCKS = 8, SLOWDOWN = 1 << 16, NANOS_PER_SECOND = 1000000000 };
/* The kernel keeps the true time, and must not find a deadline in its past. */
enum { LEAD_SECONDS = 24 * 60 * 60 };

static int64_t origins[CLOCKS];

int clock_gettime(clockid_t clock, struct timespec *reading) {
    if (syscall(SYS_clock_gettime, clock, reading) != 0) {
        return -1;
    }
    if (clock < 0 || clock >= CLOCKS) {
        return 0;
    }
    int64_t nanos = (int64_t)reading->tv_sec * NANOS_PER_SECOND + reading->tv_nsec;
    if (origins[clock] == 0) {
        origins[clock] = nanos;
    }
    nanos = origins[clock] + (nanos - origins[clock]) / SLOWDOWN;
    reading->tv_sec = nanos / NANOS_PER_SECOND + LEAD_SECONDS;
    reading->tv_nsec = nanos % NANOS_PER_SECOND;
    return 0;
}
