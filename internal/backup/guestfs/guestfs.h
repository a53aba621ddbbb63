// The part of libguestfs's ABI that virtlvm uses. guestfs(3) guarantees that it never changes.
#include <dlfcn.h>
#include <stdint.h>
#include <stdlib.h>

struct statns {
	int64_t dev, ino, mode, nlink, uid, gid, rdev, size, blksize, blocks;
	int64_t atime_sec, atime_nsec, mtime_sec, mtime_nsec, ctime_sec, ctime_nsec, spare[6];
};

struct xattr {
	char *name;
	uint32_t length;
	char *value;
};

struct subvolume {
	uint64_t id, parent;
	char *path;
};

// A list of one of the structures above.
struct list {
	uint32_t length;
	void *items;
};

// The bitmask has a bit for each field that is set. The library reads no others.
struct drive_options {
	uint64_t bitmask;
	int readonly;
	const char *format, *iface, *name, *label, *protocol;
	char *const *server;
	const char *username, *secret, *cachemode, *discard;
	int copyonread, blocksize;
};

static inline int add_nbd_drive(void *function, void *g, char *export, char *server, int sector) {
	char *servers[] = {server, NULL};
	struct drive_options options = {
		.bitmask = 1 << 0 | 1 << 1 | 1 << 5 | 1 << 6 | 1 << 12,
		.readonly = 1, .format = "raw", .protocol = "nbd", .server = servers, .blocksize = sector,
	};
	return ((int (*)(void *, const char *, const struct drive_options *))function)(g, export, &options);
}

static inline void *read_at(void *function, void *g, char *path, int count, int64_t offset, size_t *size) {
	return ((char *(*)(void *, const char *, int, int64_t, size_t *))function)(g, path, count, offset, size);
}

static inline int call_with_number(void *function, void *g, int number) { return ((int (*)(void *, int))function)(g, number); }

static inline int64_t call_for_int64(void *function, void *g, char *text) { return ((int64_t (*)(void *, char *))function)(g, text); }

// These call a function with up to four pointers after the handle. In Linux's calling conventions, it ignores those that it lacks.
static inline int call_for_number(void *function, void *g, void **a) {
	return ((int (*)(void *, void *, void *, void *, void *))function)(g, a[0], a[1], a[2], a[3]);
}

static inline void *call_for_pointer(void *function, void *g, void **a) {
	return ((void *(*)(void *, void *, void *, void *, void *))function)(g, a[0], a[1], a[2], a[3]);
}
