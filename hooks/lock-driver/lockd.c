// A lock driver for libvirt that passes every call on to libvirt's own driver of the same name. It changes two things in lockd:
//
//   - The process that becomes QEMU registers with plain socket calls. libvirt's client takes locks of GLib between fork and
//     exec, and deadlocks if another thread held one at the fork.
//   - The gate learns of the operations that it cannot recognize by their images, or for which libvirt names no image.
//
// The interface is private to libvirt (src/locking/lock_driver.h). A driver with another version or size is therefore passed
// on unchanged. See docs/development/gate.md.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <dlfcn.h>
#include <elf.h>
#include <execinfo.h>
#include <libgen.h>
#include <limits.h>
#include <link.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#ifndef SOCKET_PATH
#define SOCKET_PATH "/run/libvirt/virtlockd-sock"
#endif

enum { KNOWN_VERSION = 1000000, REGISTER_ONLY_AND_RESTRICT = 3 };

// The protocol, and the IDs that name an operation. internal/libvirt/gate/protocol.go has the other side.
enum { PROGRAM = 0xEA7BEEF, PROC_REGISTER = 1, PROC_RESTRICT = 2, HEADER_WORDS = 7 };
enum { ID_CHECKPOINT_DELETE = 0x766c7602, ID_COMMIT = 0x766c7603, ID_RESUME = 0x766c7604, ID_PAUSE = 0x766c7605 };

struct param {
	int type;
	const char *key;
	union {
		int number;
		const char *text;
		unsigned char uuid[16];
	};
};

struct driver {
	unsigned version, flags;
	int (*init)(unsigned version, const char *config, unsigned flags);
	void *deinit;
	int (*new)(void *lock, unsigned type, size_t count, struct param *params, unsigned flags);
	void *free, *add_resource;
	int (*acquire)(void *lock, const char *state, unsigned flags, int action, int *fd);
	void *release, *inquire;
};

// libvirt looks for this symbol. It has room for the larger structure of a later release.
union {
	struct driver driver;
	void *room[128];
} virLockDriverImpl;

static struct driver stock;
static const char *(*current_job)(void); // NULL if libvirt no longer has it

// The arguments of Register. Only a fork sets them, and it has one thread.
static uint32_t registration[128];
static size_t registration_words;

static struct param *find(struct param *params, size_t count, const char *key) {
	for (size_t i = 0; i < count; i++)
		if (strcmp(params[i].key, key) == 0)
			return &params[i];
	return NULL;
}

static void encode_registration(const unsigned char *uuid, const char *name, int id) {
	size_t length = strlen(name);
	if (length > NAME_MAX)
		return;

	size_t next = 5 + (length + 3) / 4;
	memcpy(&registration[0], uuid, 16);
	registration[4] = htonl(length);
	memcpy(&registration[5], name, length);
	registration[next] = htonl(id);
	registration[next + 1] = htonl(getpid());
	registration_words = next + 3; // the flags are zero
}

static bool in_job(const char *name) {
	const char *job = current_job ? current_job() : NULL;
	return job && strcmp(job, name) == 0;
}

// called_by reports whether a function that libvirt exports is among the nearest callers. A fork must not ask, because the
// answer takes locks of the dynamic linker.
static bool called_by(const char *function) {
	void *frames[8];
	int count = backtrace(frames, sizeof frames / sizeof *frames);
	for (int i = 0; i < count; i++) {
		Dl_info caller;
		if (dladdr(frames[i], &caller) && caller.dli_sname && strcmp(caller.dli_sname, function) == 0)
			return true;
	}
	return false;
}

// new_lock names the operation in place of the domain's ID, which neither virtlockd nor the gate otherwise uses.
static int new_lock(void *lock, unsigned type, size_t count, struct param *params, unsigned flags) {
	struct param *uuid = find(params, count, "uuid"), *name = find(params, count, "name");
	struct param *id = find(params, count, "id"), *pid = find(params, count, "pid");
	if (!uuid || !name || !id || !pid)
		return stock.new(lock, type, count, params, flags);

	if (pid->number == getpid())
		encode_registration(uuid->uuid, name->text, id->number);
	else if (called_by("virDomainLockProcessResume"))
		id->number = ID_RESUME;
	else if (called_by("virDomainLockProcessPause"))
		id->number = ID_PAUSE;
	else if (in_job("remoteDispatchDomainCheckpointDelete"))
		id->number = ID_CHECKPOINT_DELETE;
	else if (in_job("remoteDispatchDomainBlockCommit") || in_job("remoteDispatchDomainSnapshotDelete"))
		id->number = ID_COMMIT;
	return stock.new(lock, type, count, params, flags);
}

// call reports whether the service has accepted a call. Such a reply is only a header.
static bool call(int fd, uint32_t procedure, const uint32_t *args, size_t words) {
	uint32_t header[HEADER_WORDS] = {htonl(4 * (HEADER_WORDS + words)), htonl(PROGRAM), htonl(1), htonl(procedure), 0, htonl(procedure), 0};
	if (send(fd, header, sizeof header, MSG_NOSIGNAL) != sizeof header || send(fd, args, 4 * words, MSG_NOSIGNAL) != (ssize_t)(4 * words))
		return false;
	if (recv(fd, header, sizeof header, MSG_WAITALL) != sizeof header)
		return false;
	return ntohl(header[0]) == sizeof header && header[HEADER_WORDS - 1] == 0;
}

// register_fork returns the connection that QEMU inherits, or -1.
static int register_fork(void) {
	const struct sockaddr_un address = {.sun_family = AF_UNIX, .sun_path = SOCKET_PATH};
	const uint32_t no_flags = 0;
	int fd = socket(AF_UNIX, SOCK_STREAM, 0);
	if (fd < 0)
		return -1;

	bool connected = connect(fd, (const struct sockaddr *)&address, sizeof address) == 0;
	if (connected && call(fd, PROC_REGISTER, registration, registration_words) && call(fd, PROC_RESTRICT, &no_flags, 1))
		return fd;
	close(fd);
	return -1;
}

// acquire lets the stock driver repeat a registration that has failed, because only that can report the reason to libvirt.
static int acquire(void *lock, const char *state, unsigned flags, int action, int *fd) {
	bool launches = registration_words > 0 && flags == REGISTER_ONLY_AND_RESTRICT && fd;
	if (launches) {
		*fd = register_fork();
		if (*fd >= 0)
			return 0;
	}
	return stock.acquire(lock, state, flags, action, fd);
}

// init_without_stock fails as libvirt does if its configured driver is not installed.
static int init_without_stock(unsigned version, const char *config, unsigned flags) {
	(void)version, (void)flags;
	fprintf(stderr, "virtlvm: libvirt's lock driver for %s cannot be loaded; install it, or see 'virtlvm check'\n", config);
	return -1;
}

// open_stock loads the driver that has the name of this file from libvirt's own directory.
static void *open_stock(void) {
	Dl_info libvirt, self;
	char directory[PATH_MAX], path[2 * PATH_MAX];
	if (!dladdr(dlsym(RTLD_DEFAULT, "virGetVersion"), &libvirt) || !dladdr(&stock, &self))
		return NULL;

	snprintf(directory, sizeof directory, "%s", libvirt.dli_fname);
	snprintf(path, sizeof path, "%s/libvirt/lock-driver%s", dirname(directory), strrchr(self.dli_fname, '/'));
	void *library = dlopen(path, RTLD_NOW | RTLD_LOCAL);
	if (!library)
		fprintf(stderr, "virtlvm: %s\n", dlerror());
	return library;
}

__attribute__((constructor)) static void load(void) {
	struct driver *ours = &virLockDriverImpl.driver;
	ours->init = init_without_stock;

	void *library = open_stock();
	void *theirs = library ? dlsym(library, "virLockDriverImpl") : NULL;
	Dl_info file;
	ElfW(Sym) *symbol;
	if (!theirs || !dladdr1(theirs, &file, (void **)&symbol, RTLD_DL_SYMENT) || symbol->st_size > sizeof virLockDriverImpl)
		return;
	memcpy(&virLockDriverImpl, theirs, symbol->st_size);

	bool is_lockd = strcmp(strrchr(file.dli_fname, '/'), "/lockd.so") == 0;
	if (!is_lockd || symbol->st_size != sizeof stock || ours->version != KNOWN_VERSION)
		return;
	stock = *ours;
	current_job = dlsym(RTLD_DEFAULT, "virThreadJobGet");
	ours->new = new_lock;
	ours->acquire = acquire;
}
