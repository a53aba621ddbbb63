package check

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"
	"sync/atomic"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/san/wdmd"
)

// damageTime limits the database integrity check.
const damageTime = 15 * time.Second

func (s *Sources) gatherState(f *Facts) {
	f.Config, f.Spaces = s.Config(), []Space{s.Space(s.StateDir), s.Space(s.RunDir)}
}

func (s *Sources) gatherSelf(ctx context.Context, f *Facts) {
	s.gatherState(f)
	f.Spool = s.Spool()
	f.BreakGlass = s.BreakGlass()
	for _, want := range []struct {
		file string
		mode fs.FileMode
	}{{"virtlvm.sock", 0o660}, {"virtlvm-ro.sock", 0o666}, {"peer.sock", 0o600}} {
		f.Sockets = append(f.Sockets, s.socket(ctx, path.Join(s.RunDir, want.file), want.mode))
	}
}

// socket accepts any mode that lets nobody else connect than widest does. Connecting takes the permission to write.
func (s *Sources) socket(ctx context.Context, p string, widest fs.FileMode) Socket {
	socket := Socket{Path: p, Mode: fmt.Sprintf("%04o", widest)}
	info, err := s.Stat(p)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		socket.Bad = "does not exist"
	case err != nil:
		socket.Bad = "is not accessible: " + err.Error()
	case info.Mode()&fs.ModeSocket == 0:
		socket.Bad = "is not a socket"
	case info.Mode()&0o022&^widest != 0:
		socket.Bad = fmt.Sprintf("has mode %04o, which admits more users than %s; remove any SocketMode that overrides it",
			info.Mode().Perm(), socket.Mode)
	default:
		if err := s.Version(ctx, p); err != nil {
			socket.Bad = "does not respond: " + err.Error()
		}
	}
	return socket
}

// gatherJournal queries the database, using facts that were gathered earlier.
func (s *Sources) gatherJournal(ctx context.Context, f *Facts) {
	f.HookCalls, f.Ours = map[int]Got[time.Time]{}, map[model.VolumeID]bool{}
	j, err := s.Journal()
	if errors.Is(err, fs.ErrNotExist) {
		f.NoData = true
		err = errors.New("the database does not exist")
	}
	if err != nil {
		f.Damage.Err = err
		for _, p := range f.Libvirt.Value {
			f.HookCalls[p.PID] = got(time.Time{}, err)
		}
		return
	}
	defer func() { _ = j.Close() }() // it was only read
	ctx, cancel := context.WithTimeout(ctx, damageTime)
	defer cancel()
	for _, p := range f.Libvirt.Value {
		f.HookCalls[p.PID] = got(j.LastHook(ctx, s.BootID, p.PID, p.Start))
	}
	for _, l := range f.leftovers() {
		if ours, err := j.Activated(ctx, l.id); err == nil {
			f.Ours[l.id] = ours
		}
	}
	f.Damage = got(j.Damage(ctx))
}

// lastWdmd is where findWdmd looks first, because an idle host would otherwise read the names of all processes.
var lastWdmd atomic.Int64

// findWdmd returns the pid of wdmd, or 0.
func findWdmd(proc fs.FS) (int, error) {
	if pid := lastWdmd.Load(); pid != 0 && line(proc, fmt.Sprint(pid, "/comm")) == "wdmd" {
		return int(pid), nil
	}
	running, err := processes(proc, "wdmd")
	if err != nil || len(running) == 0 {
		return 0, err
	}
	lastWdmd.Store(int64(running[0].PID))
	return running[0].PID, nil
}

// gatherWatchdog inspects wdmd and the devices (watchdog-sysfs in the kernel documentation). It must
// not open a device, because that would arm it.
func (s *Sources) gatherWatchdog(_ context.Context, f *Facts) {
	w := &f.Watchdog.Value
	if w.Devices, f.Watchdog.Err = wdmd.Devices(s.Sys); f.Watchdog.Err != nil {
		return
	}
	w.Daemon, f.Watchdog.Err = findWdmd(s.Proc)
	if w.Daemon == 0 {
		return
	}
	dir := fmt.Sprintf("%d/fd", w.Daemon)
	fds, err := fs.ReadDir(s.Proc, dir)
	if err != nil {
		f.Watchdog.Err = err
		return
	}
	for _, fd := range fds {
		target, err := fs.ReadLink(s.Proc, dir+"/"+fd.Name())
		if name, ok := strings.CutPrefix(target, "/dev/"); err == nil && ok && strings.HasPrefix(name, "watchdog") {
			if name == "watchdog" {
				name = "watchdog0" // legacy alias
			}
			w.Open = append(w.Open, name)
		}
	}
}
