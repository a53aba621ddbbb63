// Package guestfs reads file systems through libguestfs, which mounts them in a small virtual machine, its appliance. The library is
// optional, and is loaded at its first use. Unlike guestfish, it passes names without quoting them.
package guestfs

// #cgo LDFLAGS: -ldl
// #include "guestfs.h"
import "C"

import (
	"errors"
	"fmt"
	"io"
	"runtime"
	"syscall"
	"unsafe"

	"virtlvm/internal/api"
)

const libraryName = "libguestfs.so.0"

// newestFunction appeared in libguestfs 1.44. A library with it has all others that this package calls.
const newestFunction = "cryptsetup_open_argv"

// Appliance is a handle of libguestfs. It lasts as long as the process, and is not safe for concurrent use.
type Appliance struct {
	library, handle unsafe.Pointer
}

// Error is a failed call. Its message can contain the names of a guest's files.
type Error struct {
	Message string
	Errno   syscall.Errno // 0 if there is none
}

func (e Error) Error() string { return e.Message }

// Unwrap returns the Errno.
func (e Error) Unwrap() error { return e.Errno }

// Installed reports whether the library can be loaded.
func Installed() bool {
	_, err := load()
	return err == nil
}

// NotInstalled returns the error for a host without the library.
func NotInstalled() error {
	return api.NewError(api.KindUnsupported, "libguestfs 1.44 or later is not installed on this host; "+
		"run 'apt install libguestfs-xfs' or 'dnf install libguestfs libguestfs-xfs'")
}

func load() (*Appliance, error) {
	name := C.CString(libraryName)
	defer C.free(unsafe.Pointer(name))
	a := &Appliance{library: C.dlopen(name, C.RTLD_NOW)}
	if a.library == nil || a.function(newestFunction) == nil {
		return nil, NotInstalled()
	}
	return a, nil
}

// New returns an appliance that has not been launched. The environment configures it, as guestfs(3) describes.
func New() (*Appliance, error) {
	a, err := load()
	if err != nil {
		return nil, err
	}
	var none arguments
	a.handle = C.call_for_pointer(a.function("create"), nil, none.array())
	if a.handle == nil {
		return nil, errors.New("cannot create a handle of libguestfs")
	}
	return a, nil
}

func (a *Appliance) function(name string) unsafe.Pointer {
	symbol := C.CString("guestfs_" + name)
	defer C.free(unsafe.Pointer(symbol))
	return C.dlsym(a.library, symbol)
}

// arguments are those of one call, in C's memory. The unused ones are NULL, which also stands for absent optional arguments.
type arguments [4]unsafe.Pointer

func newArguments(texts []string) *arguments {
	var args arguments
	for i, text := range texts {
		args[i] = unsafe.Pointer(C.CString(text))
	}
	return &args
}

func (args *arguments) array() *unsafe.Pointer { return &args[0] }

func (args *arguments) free() {
	for _, arg := range args {
		C.free(arg)
	}
}

// try makes a call, and fetches its error. The library keeps that, and the handler that would print it, for each thread.
func (a *Appliance) try(call func() (succeeded bool)) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var none arguments
	C.call_for_number(a.function("set_error_handler"), a.handle, none.array())
	if call() {
		return nil
	}
	message := C.call_for_pointer(a.function("last_error"), a.handle, none.array())
	errno := C.call_for_number(a.function("last_errno"), a.handle, none.array())
	return Error{Message: C.GoString((*C.char)(message)), Errno: syscall.Errno(errno)}
}

// do calls a function that returns -1 on failure.
func (a *Appliance) do(name string, texts ...string) error {
	args := newArguments(texts)
	defer args.free()
	return a.try(func() bool { return C.call_for_number(a.function(name), a.handle, args.array()) != -1 })
}

func (a *Appliance) doWithNumber(name string, number int) error {
	return a.try(func() bool { return C.call_with_number(a.function(name), a.handle, C.int(number)) != -1 })
}

// get calls a function that returns NULL on failure, and frees its arguments. The caller frees the result.
func (a *Appliance) get(name string, args *arguments) (unsafe.Pointer, error) {
	defer args.free()
	var result unsafe.Pointer
	err := a.try(func() bool {
		result = C.call_for_pointer(a.function(name), a.handle, args.array())
		return result != nil
	})
	return result, err
}

func (a *Appliance) text(name string, texts ...string) (string, error) {
	result, err := a.get(name, newArguments(texts))
	defer C.free(result)
	return C.GoString((*C.char)(result)), err
}

func (a *Appliance) list(name string, texts ...string) ([]string, error) {
	result, err := a.get(name, newArguments(texts))
	if err != nil {
		return nil, err
	}
	defer C.free(result)
	var items []string
	for at := result; *(**C.char)(at) != nil; at = unsafe.Add(at, unsafe.Sizeof(at)) {
		items = append(items, C.GoString(*(**C.char)(at)))
		C.free(*(*unsafe.Pointer)(at))
	}
	return items, nil
}

func (a *Appliance) table(name string, texts ...string) (map[string]string, error) {
	items, err := a.list(name, texts...)
	pairs := map[string]string{}
	for i := 0; i+1 < len(items); i += 2 {
		pairs[items[i]] = items[i+1]
	}
	return pairs, err
}

func (a *Appliance) freeList(name string, list unsafe.Pointer) {
	var none arguments
	C.call_for_number(a.function(name), list, none.array())
}

// addDrive adds an NBD export below a temporary overlay, which takes the replay of journals.
func (a *Appliance) addDrive(d Drive) error {
	args := newArguments([]string{d.Export, "unix:" + d.Socket})
	defer args.free()
	sector := C.int(SmallSector)
	if d.HasKnownSectors() {
		sector = C.int(d.SectorSize)
	}
	return a.try(func() bool {
		return C.add_nbd_drive(a.function("add_drive_opts_argv"), a.handle, (*C.char)(args[0]), (*C.char)(args[1]), sector) != -1
	})
}

// Subvolumes lists those of the Btrfs whose top level is mounted on a directory, without that.
func (a *Appliance) Subvolumes(dir string) (all []Subvolume, defaultID uint64, _ error) {
	args := newArguments([]string{dir})
	defer args.free()
	var id C.int64_t
	err := a.try(func() bool {
		id = C.call_for_int64(a.function("btrfs_subvolume_get_default"), a.handle, (*C.char)(args[0]))
		return id != -1
	})
	if err != nil {
		return nil, 0, err
	}
	result, err := a.get("btrfs_subvolume_list", newArguments([]string{dir}))
	if err != nil {
		return nil, 0, err
	}
	defer a.freeList("free_btrfssubvolume_list", result)
	list := (*C.struct_list)(result)
	for _, item := range unsafe.Slice((*C.struct_subvolume)(list.items), list.length) {
		all = append(all, Subvolume{ID: uint64(item.id), Path: C.GoString(item.path)})
	}
	return all, uint64(id), nil
}

// Stat describes a file, and does not follow a final link.
func (a *Appliance) Stat(path string) (Stat, error) {
	result, err := a.get("lstatns", newArguments([]string{path}))
	if err != nil {
		return Stat{}, err
	}
	defer C.free(result)
	return statOf((*C.struct_statns)(result)), nil
}

// Stats is Stat for several entries of a directory.
func (a *Appliance) Stats(dir string, names []string) ([]Stat, error) {
	if len(names) == 0 {
		return nil, nil
	}
	args := newArguments([]string{dir})
	args[1] = C.calloc(C.size_t(len(names)+1), C.size_t(unsafe.Sizeof(args[1])))
	for i, name := range names {
		text := C.CString(name)
		defer C.free(unsafe.Pointer(text))
		unsafe.Slice((**C.char)(args[1]), len(names))[i] = text
	}
	result, err := a.get("lstatnslist", args)
	if err != nil {
		return nil, err
	}
	defer a.freeList("free_statns_list", result)

	list := (*C.struct_list)(result)
	if int(list.length) != len(names) {
		return nil, errors.New("libguestfs has not described all entries")
	}
	stats := make([]Stat, len(names))
	for i, item := range unsafe.Slice((*C.struct_statns)(list.items), len(names)) {
		if item.ino == -1 {
			return nil, fmt.Errorf("the file system cannot describe its entry %q", names[i])
		}
		stats[i] = statOf(&item)
	}
	return stats, nil
}

func statOf(s *C.struct_statns) Stat {
	return Stat{
		Device: int64(s.dev), Inode: int64(s.ino), Mode: int64(s.mode), Links: int64(s.nlink), UID: int64(s.uid), GID: int64(s.gid),
		Represents: uint64(s.rdev), Size: int64(s.size), Seconds: int64(s.mtime_sec), Nanoseconds: int64(s.mtime_nsec),
	}
}

// Attributes returns the extended attributes of a file, which include its ACLs and its SELinux label.
func (a *Appliance) Attributes(path string) (map[string]string, error) {
	attributes := map[string]string{}
	result, err := a.get("lgetxattrs", newArguments([]string{path}))
	if errors.Is(err, errors.ErrUnsupported) {
		return attributes, nil
	}
	if err != nil {
		return nil, err
	}
	defer a.freeList("free_xattr_list", result)
	list := (*C.struct_list)(result)
	for _, item := range unsafe.Slice((*C.struct_xattr)(list.items), list.length) {
		attributes[C.GoString(item.name)] = C.GoStringN(item.value, C.int(item.length))
	}
	return attributes, nil
}

// Download writes the content of a regular file, up to the first short read. The caller compares its size.
// The library's own download takes far longer for a small file.
func (a *Appliance) Download(path string, to io.Writer) error {
	const chunk = 2 << 20 // the most that its protocol guarantees
	name := C.CString(path)
	defer C.free(unsafe.Pointer(name))
	for offset := int64(0); ; offset += chunk {
		var data unsafe.Pointer
		var size C.size_t
		err := a.try(func() bool {
			data = C.read_at(a.function("pread"), a.handle, name, chunk, C.int64_t(offset), &size)
			return data != nil
		})
		if err != nil {
			return err
		}
		_, err = to.Write(unsafe.Slice((*byte)(data), size))
		C.free(data)
		if err != nil || size < chunk {
			return err
		}
	}
}
