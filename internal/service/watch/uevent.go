// Package watch monitors the uevents of block devices, and link and address changes (rtnetlink(7)). Events are
// only hints: callers must inspect the actual state, or contact a host to see whether it is reachable.
package watch

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// settle coalesces the events of one LVM command. Including the following scan, the delay is well under
// a second.
const settle = 100 * time.Millisecond

// maxMessage is above UEVENT_BUFFER_SIZE of the kernel (include/linux/kobject.h).
const maxMessage = 8 << 10

// Socket receives messages of the kernel's uevents.
type Socket interface {
	// Receive reads one message with the netlink port of its sender, 0 being the kernel,
	// and the multicast groups it was sent to. It returns when Close is called.
	Receive(buf []byte) (n int, sender, groups uint32, err error)
	Close() error
}

// Devices signals changed after device-mapper events until ctx is done or the socket fails, and then
// closes the socket. Bursts are coalesced, and a buffer overflow counts as a change. Messages that do
// not come from the kernel are ignored.
func Devices(ctx context.Context, s Socket, changed chan<- struct{}) error {
	return follow(ctx, s, isDevice, changed)
}

// follow is Devices for the messages that matter.
func follow(ctx context.Context, s Socket, matters func(message []byte) bool, changed chan<- struct{}) error {
	stop := context.AfterFunc(ctx, func() { _ = s.Close() })
	defer func() {
		if stop() {
			_ = s.Close()
		}
	}()
	heard, failed := make(chan struct{}, 1), make(chan error, 1)
	go func() { failed <- receive(s, matters, heard) }()
	var quiet <-chan time.Time
	var hint chan<- struct{}
	for {
		select {
		case <-heard:
			if quiet == nil && hint == nil {
				quiet = time.After(settle)
			}
		case <-quiet:
			quiet, hint = nil, changed
		case hint <- struct{}{}:
			hint = nil
		case err := <-failed:
			if ctx.Err() != nil {
				return ctx.Err()
			}
			return err
		}
	}
}

// receive reads messages until the socket fails.
func receive(s Socket, matters func([]byte) bool, heard chan<- struct{}) error {
	buf := make([]byte, maxMessage)
	for {
		n, sender, groups, err := s.Receive(buf)
		switch {
		case errors.Is(err, unix.EINTR):
			continue
		case errors.Is(err, unix.ENOBUFS): // some were lost: anything may have happened
		case err != nil:
			return fmt.Errorf("cannot read the kernel's uevents: %w", err)
		case sender != 0 || groups&kernelGroup == 0 || !matters(buf[:n]):
			continue
		}
		select {
		case heard <- struct{}{}:
		default:
		}
	}
}

// isDevice reports whether a message is about a device-mapper device.
func isDevice(message []byte) bool { return isMapped(blockEvent(message)) }

func isMapped(event map[string]string) bool { return strings.HasPrefix(event["DEVNAME"], "dm-") }

// blockEvent returns the fields of a message about a block device, and nil for any other:
//
//	add@/devices/virtual/block/dm-3\0ACTION=add\0SUBSYSTEM=block\0DEVNAME=dm-3\0...
//
// (kobject_uevent_env in the kernel's lib/kobject_uevent.c). udev's own messages have
// another form and come by another group.
func blockEvent(message []byte) map[string]string {
	head, rest, _ := bytes.Cut(message, []byte{0})
	event := map[string]string{}
	for field := range strings.SplitSeq(string(rest), "\x00") {
		name, value, _ := strings.Cut(field, "=")
		event[name] = value
	}
	if !bytes.Contains(head, []byte("@/")) || event["SUBSYSTEM"] != "block" {
		return nil
	}
	return event
}
