// The part of libnbd's stable ABI that package nbd uses, and helpers for its callbacks.
#include <dlfcn.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>

typedef struct { void *function, *data, *release; } callback;
typedef struct { uint32_t *entries; size_t capacity, used; } reply;

#define FUNCTIONS(F) \
	F(void *, create, void) \
	F(void, close, void *) \
	F(const char *, get_error, void) \
	F(int, set_export_name, void *, const char *) \
	F(int, add_meta_context, void *, const char *) \
	F(int, connect_socket, void *, int) \
	F(int, shutdown, void *, uint32_t) \
	F(int64_t, get_size, void *) \
	F(int, pwrite, void *, const void *, size_t, uint64_t, uint32_t) \
	F(int, block_status, void *, uint64_t, uint64_t, callback, uint32_t) \
	F(int, can_df, void *) \
	F(int64_t, aio_pread, void *, void *, size_t, uint64_t, callback, uint32_t) \
	F(int64_t, aio_pread_structured, void *, void *, size_t, uint64_t, callback, callback, uint32_t) \
	F(int, aio_command_completed, void *, uint64_t) \
	F(int, poll, void *, int)

#define DECLARE(result, name, ...) static result (*nbd_##name)(__VA_ARGS__);
FUNCTIONS(DECLARE)

static const char *load(void) {
	void *library = dlopen("libnbd.so.0", RTLD_LAZY);
#define RESOLVE(result, name, ...) if (!library || !(nbd_##name = dlsym(library, "nbd_" #name))) return dlerror();
	FUNCTIONS(RESOLVE)
	return NULL;
}

static const char *last_error(void) { return nbd_get_error(); }

// attach returns the size of an export. The handle owns the socket.
static int64_t attach(void **h, int socket, const char *export, const char *context) {
	if (!(*h = nbd_create()) || nbd_set_export_name(*h, export) || nbd_add_meta_context(*h, context) || nbd_connect_socket(*h, socket))
		return -1;
	return nbd_get_size(*h);
}

static void detach(void *h, bool orderly) {
	if (orderly)
		nbd_shutdown(h, 0);
	nbd_close(h);
}

static int64_t write_range(void *h, const void *data, size_t length, uint64_t offset) { return nbd_pwrite(h, data, length, offset, 0); }

static int accept_chunk(void *data, const void *chunk, size_t length, uint64_t offset, unsigned status, int *error) { return 0; }

// begin_read asks for a reply in one piece. Otherwise QEMU reads the extents of a request one after the other, to look for holes.
static int64_t begin_read(void *h, void *buffer, size_t length, uint64_t offset) {
	const uint32_t do_not_fragment = 1 << 2;
	if (nbd_can_df(h) != 1)
		return nbd_aio_pread(h, buffer, length, offset, (callback){0}, 0);
	return nbd_aio_pread_structured(h, buffer, length, offset, (callback){accept_chunk, NULL, NULL}, (callback){0}, do_not_fragment);
}

// read_ranges reads n pairs of offset and length at once. After a failure, the handle may only be closed.
static int64_t read_ranges(void *h, void *buffer, const int64_t *ranges, size_t n) {
	int64_t cookies[n];
	for (size_t i = 0, used = 0; i < n; used += ranges[2 * i++ + 1])
		if ((cookies[i] = begin_read(h, (char *)buffer + used, ranges[2 * i + 1], ranges[2 * i])) < 0)
			return -1;
	for (size_t i = 0; i < n; i++)
		for (int done; (done = nbd_aio_command_completed(h, cookies[i])) != 1;)
			if (done < 0 || nbd_poll(h, -1) < 0)
				return -1;
	return 0;
}

static int collect(reply *r, const char *context, uint64_t offset, uint32_t *entries, size_t n, int *error) {
	for (r->used = 0; r->used < n && r->used < r->capacity; r->used++)
		r->entries[r->used] = entries[r->used];
	return 0;
}

// read_status stores pairs of length and flags, and returns the number of entries.
static int64_t read_status(void *h, uint64_t offset, uint64_t length, uint32_t *entries, size_t capacity) {
	reply r = {entries, capacity, 0};
	return nbd_block_status(h, length, offset, (callback){collect, &r, NULL}, 0) ? -1 : (int64_t)r.used;
}
