package rpc

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/digitalocean/go-libvirt"
	"golang.org/x/sys/unix"

	"virtlvm/internal/base/task"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/wait"
)

// deviceEvents are the events that can change a guest's set of volumes.
var deviceEvents = []libvirt.DomainEventID{
	libvirt.DomainEventIDDeviceAdded, libvirt.DomainEventIDDeviceRemoved, libvirt.DomainEventIDDeviceRemovalFailed,
	libvirt.DomainEventIDBlockJob, libvirt.DomainEventIDJobCompleted,
}

// mishapEvents are those that mishapOf converts.
var mishapEvents = []libvirt.DomainEventID{libvirt.DomainEventIDWatchdog, libvirt.DomainEventIDLifecycle, libvirt.DomainEventIDReboot}

// Watch calls changed after each device or job event until ctx is done, as a hint to reread the status
// files. It connects only while libvirt is running and worth returns true, because a connection would
// start the daemon and prevent its idle exit. The status files cover any missed events.
// It also calls failed for each Mishap, of which libvirt keeps no record.
func (v *Virt) Watch(ctx context.Context, worth func() bool, pause time.Duration, changed func(), failed func(Mishap)) {
	ids := slices.Concat(deviceEvents, mishapEvents)
	handle := func(event any) {
		if m, is := mishapOf(event); is {
			failed(m)
		} else if _, lifecycle := event.(*libvirt.DomainEventCallbackLifecycleMsg); !lifecycle { // the hooks report those
			changed()
		}
	}
	v.watch(ctx, ids, worth, pause, handle)
}

// watch calls handle with nil after each subscription, and then with each event.
func (v *Virt) watch(ctx context.Context, ids []libvirt.DomainEventID, worth func() bool, pause time.Duration, handle func(any)) {
	timed := func(event any) { task.Do(ctx, func() { handle(event) }) }
	for {
		if v.serving() && worth() {
			// Retry after any error.
			tolerate.Log(ctx, "follow libvirt's events", v.listen(ctx, ids, worth, pause, timed))
		}
		if !wait.Sleep(ctx, task.UntilTick(ctx, pause)) {
			return
		}
	}
}

// serving reports whether a daemon with the QEMU driver is running.
func (v *Virt) serving() bool { return v.running("libvirtd") || v.running("virtqemud") }

// running reports whether a libvirt daemon is running.
func (v *Virt) running(daemon string) bool {
	text, err := os.ReadFile(filepath.Join(filepath.Dir(v.o.Dir), daemon+".pid"))
	if err != nil {
		return false
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	return err == nil && pid > 0 && !errors.Is(unix.Kill(pid, 0), unix.ESRCH)
}

// listen returns when the connection is lost or worth returns false.
func (v *Virt) listen(ctx context.Context, ids []libvirt.DomainEventID, worth func() bool, pause time.Duration, handle func(any)) error {
	conn, err := v.dial(ctx, readSockets)
	if err != nil {
		return err
	}
	var readers sync.WaitGroup
	defer readers.Wait()
	defer func() { _ = conn.Close() }() // ends all streams
	keepOpen := context.AfterFunc(ctx, func() { _ = conn.Close() })
	l, err := v.subscribe(conn, ids, &readers, handle)
	keepOpen()
	if err != nil {
		return err
	}
	handle(nil)              // catch up on earlier changes
	const pausesPerLook = 10 // a late end of the subscription only keeps an idle libvirt running
	for {
		select {
		case <-l.Disconnected():
			return nil
		case <-ctx.Done():
			hangUp(l, conn)
			return nil
		case <-time.After(task.UntilTick(ctx, pausesPerLook*pause)):
			if !worth() {
				hangUp(l, conn)
				return nil
			}
		}
	}
}

// subscribe registers for the events within the call timeout.
func (v *Virt) subscribe(conn net.Conn, ids []libvirt.DomainEventID, wg *sync.WaitGroup, handle func(any)) (*libvirt.Libvirt, error) {
	defer time.AfterFunc(v.o.Timeout, func() { _ = conn.Close() }).Stop()
	l := newClient(conn)
	if err := l.ConnectToURI(libvirt.QEMUSystem); err != nil {
		return nil, err
	}
	for _, id := range ids {
		// The streams end when the connection closes, not through a context.
		events, err := l.SubscribeEvents(context.Background(), id, nil)
		if err != nil {
			return nil, err
		}
		wg.Go(func() {
			for event := range events {
				handle(event)
			}
		})
	}
	return l, nil
}
