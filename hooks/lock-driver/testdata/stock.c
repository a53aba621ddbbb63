// Stands in for one of libvirt's lock drivers. VERSION and EXTRA change its interface.
#include <stdio.h>

#ifndef VERSION
#define VERSION 1000000
#endif

struct param { int type; const char *key; union { int number; unsigned char uuid[16]; void *pointer; }; };

static int init(void) { return 0; }

static int new_lock(void *lock, unsigned type, size_t count, struct param *params) {
	printf("id %#x\n", params[2].number);
	return 0;
}

static int acquire(void) {
	puts("stock acquire");
	return 0;
}

struct {
	unsigned version, flags;
	void *init, *deinit, *new, *free, *add_resource, *acquire, *release, *inquire;
#ifdef EXTRA
	void *extra;
#endif
} virLockDriverImpl = {.version = VERSION, .init = init, .new = new_lock, .acquire = acquire};
