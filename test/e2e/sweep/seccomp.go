package sweep

import (
	"errors"
	"fmt"
	"unsafe"

	"golang.org/x/sys/unix"
)

// call is a system call that waits for permission: struct seccomp_notif of seccomp_unotify(2).
type call struct {
	id     uint64
	thread uint32
	_      uint32 // flags
	number uint32
	_      uint32 // architecture
	_      uint64 // instruction pointer
	args   [6]uint64
}

// listener is the descriptor that receives the calls.
type listener uintptr

// intercept makes some system calls of this thread and its future children wait for the listener.
func intercept(numbers ...uint32) (listener, error) {
	filter := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}} // loads the number
	for i, n := range numbers {
		filter = append(filter, unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: n, Jt: uint8(len(numbers) - i)})
	}
	filter = append(filter,
		unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
		unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF})
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return 0, fmt.Errorf("cannot install a seccomp listener, which needs Linux 5.19: %w", errno)
	}
	return listener(fd), nil
}

func (l listener) ioctl(request uintptr, arg unsafe.Pointer) error {
	for {
		switch _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(l), request, uintptr(arg)); errno {
		case 0:
			return nil
		case unix.EINTR:
		default:
			return errno
		}
	}
}

// receive waits for the next call.
func (l listener) receive() (call, error) {
	for {
		var c call
		if err := l.ioctl(unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&c)); !errors.Is(err, unix.ENOENT) {
			return c, err
		}
	}
}

// permit lets a call run, unless its thread has been killed.
func (l listener) permit(c call) error {
	response := struct {
		id    uint64
		_     int64 // result
		_     int32 // error
		flags uint32
	}{id: c.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
	if err := l.ioctl(unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&response)); !errors.Is(err, unix.ENOENT) {
		return err
	}
	return nil
}
