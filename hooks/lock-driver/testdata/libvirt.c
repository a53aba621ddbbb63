// Stands in for libvirt.so. Its main function loads the driver argv[1], and acquires in the job argv[2].
// Instead of a job, that can be "fork", "resume" or "pause".
#include <dlfcn.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

struct param { int type; const char *key; union { int number; unsigned char uuid[16]; const char *text; }; };

struct driver {
	unsigned version, flags;
	int (*init)(unsigned, const char *, unsigned);
	void *deinit;
	int (*new)(void *, unsigned, size_t, struct param *, unsigned);
	void *free, *add_resource;
	int (*acquire)(void *, const char *, unsigned, int, int *);
};

static const char *job;

const char *virThreadJobGet(void) { return job; }
int virGetVersion(void) { return 0; }

static int lock(const char *path) {
	int forked = strcmp(job, "fork") == 0;
	struct param params[] = {
		{.key = "uuid", .uuid = {0x11, 0x22}},
		{.key = "name", .text = "vm1"},
		{.key = "id", .number = 7},
		{.key = "pid", .number = forked ? getpid() : 1},
	};
	struct driver *driver = dlsym(dlopen(path, RTLD_NOW), "virLockDriverImpl");
	if (driver->init(1000000, "qemu-lockd.conf", 0) < 0 || driver->new(NULL, 0, 4, params, 0) < 0)
		return 1;
	int fd = -1;
	int result = driver->acquire(NULL, NULL, forked ? 3 : 0, 0, forked ? &fd : NULL);
	if (fd >= 0)
		puts("connected");
	return result;
}

int virDomainLockProcessResume(const char *path) { return lock(path); }
int virDomainLockProcessPause(const char *path) { return lock(path); }

int main(int argc, char **argv) {
	job = argv[2];
	if (strcmp(job, "resume") == 0)
		return virDomainLockProcessResume(argv[1]);
	if (strcmp(job, "pause") == 0)
		return virDomainLockProcessPause(argv[1]);
	return lock(argv[1]);
}
