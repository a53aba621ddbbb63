// Package leaselost stops all local access to a volume group whose leases are lost. It implements
// lvmlockctl_kill_command; see lvmlockd(8). If the command succeeds, the locks are dropped and other
// hosts can acquire the volumes, so no local writer may remain. If it fails, the watchdog resets the
// host.
//
// The storage and LVM are unresponsive at that point, so the package uses only /sys, /proc, signals,
// dmsetup without udev, and sanlock's status.
package leaselost

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"virtlvm/internal/base/run"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/san/lease"
	"virtlvm/internal/san/lvm"
)

// Limit returns the total timeout for a watchdog timeout in seconds. It ends 2 s before the watchdog can fire, because wdmd
// stops feeding it up to a sixth of its timeout before sanlock runs the command.
//
// By default, sanlock runs the command once, 60 to 80 s into an outage, and the watchdog fires 50 to 60 s later. multipath fails
// the queued I/O of a silent target only after about 96 s, so nearly all of that time is needed. The end of sanlock's grace
// does not matter: lvmlockd forbids SIGKILL, and ignores SIGTERM while it holds locks.
func Limit(watchdog int) time.Duration {
	return time.Duration(max(watchdog-watchdog/6-2, 1)) * time.Second
}

// parallel is the number of devices isolated concurrently.
const parallel = 16

// Stopper stops local access to a volume group.
type Stopper struct {
	Runner    run.Runner
	Sys, Proc string               // where sysfs and procfs are mounted
	Kill      func(pid int) error  // sends SIGKILL
	DeviceOf  func(string) string  // "253:3" of an open block device, by its link below Proc; "": none
	Pause     time.Duration        // polling interval
	Say       func(string, ...any) // logs one line per action
}

// WatchdogTimeout asks sanlock for its watchdog timeout in seconds, and returns the default if it does not answer at once.
func (s *Stopper) WatchdogTimeout(ctx context.Context) int {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	daemon, _ := lease.New(s.Runner, "/dev", nil).Daemon(ctx) //nolint:errcheck // nothing may prevent the stop
	return daemon.FireTimeout()
}

// Stop kills exactly the QEMU processes that have a volume of vg open, and loads error tables for all
// its volumes except the lease volume. It returns nil only after verifying both, and that no LVM program
// can undo this. ctx limits the wait.
func (s *Stopper) Stop(ctx context.Context, vg string) error {
	if err := lvm.CheckName(vg + "/lv"); err != nil {
		return err
	}
	var (
		tried  = map[string]bool{} // devices, see key
		killed = map[int]qemu{}
		said   = map[string]bool{}
	)
	for {
		programs := s.stopPrograms(vg, said) // first, so that this pass sees the last table that they have loaded
		devices, err := s.devices(vg)
		if err != nil {
			return err
		}
		found, others, err := s.users(devices)
		if err != nil {
			return err
		}
		for _, q := range found {
			killed[q.pid] = q
		}
		alive := s.alive(killed)
		for _, q := range alive {
			if err := s.Kill(q.pid); err != nil {
				return fmt.Errorf("cannot kill %s: %w", q, err)
			}
			s.once(said, "killed %s", q)
		}
		for _, o := range others {
			s.once(said, "not killing %s; its open volumes are being isolated", o)
		}
		failed := errors.Join(programs, s.cutOff(ctx, devices, tried))
		if len(alive) == 0 && failed == nil {
			s.Say("killed %d QEMU processes and isolated %d volumes of %s", len(killed), len(devices), vg)
			return nil
		}
		if !wait.Sleep(ctx, s.Pause) {
			for _, q := range s.alive(killed) {
				failed = errors.Join(failed, fmt.Errorf("%s is still running", q))
			}
			if failed == nil {
				failed = ctx.Err()
			}
			return fmt.Errorf("this host may still write to %s: %w", vg, failed)
		}
	}
}

func (s *Stopper) once(said map[string]bool, format string, what any) {
	if text := fmt.Sprintf(format, what); !said[text] {
		said[text] = true
		s.Say("%s", text)
	}
}

// devices lists the devices of a VG, including internal layers. It omits the lease volume, which guests
// do not use and sanlock must release.
func (s *Stopper) devices(vg string) ([]lvm.Device, error) {
	all, err := lvm.New(s.Runner, s.Sys).Devices()
	if err != nil {
		return nil, err
	}
	prefix := strings.TrimSuffix(lvm.MapperName(vg, "x"), "x")
	var found []lvm.Device
	for _, d := range all {
		rest, ok := strings.CutPrefix(d.Name, prefix)
		// A doubled dash belongs to the name of a different VG.
		if ok && !strings.HasPrefix(rest, "-") && strings.HasPrefix(d.UUID, "LVM-") && d.Name != lvm.LeaseMapperName(vg) {
			found = append(found, d)
		}
	}
	slices.SortFunc(found, func(a, b lvm.Device) int { return strings.Compare(a.Name, b.Name) })
	return found, nil
}

// cutOff returns nil if all devices are verified as isolated. Otherwise it loads error tables
// concurrently, because dmsetup can block on a device's pending I/O.
func (s *Stopper) cutOff(ctx context.Context, devices []lvm.Device, tried map[string]bool) error {
	var (
		mu     sync.Mutex
		all    sync.WaitGroup
		failed error
		turns  = make(chan struct{}, parallel)
	)
	for _, d := range devices {
		again := tried[key(d)]
		tried[key(d)] = true
		all.Go(func() {
			turns <- struct{}{}
			defer func() { <-turns }()
			err := errors.New("not verified yet")
			if again {
				err = s.isCut(ctx, d)
			}
			if err == nil {
				return
			}
			_, _ = s.Runner.Run(ctx, s.wipe(ctx, d)) //nolint:errcheck // ignore the exit code: the next pass verifies the result
			mu.Lock()
			defer mu.Unlock()
			failed = errors.Join(failed, fmt.Errorf("%s is not isolated: %w", d.Name, err))
		})
	}
	all.Wait()
	return failed
}

func (s *Stopper) wipe(ctx context.Context, d lvm.Device) run.Cmd {
	cmd := lvm.WipeCmd(d.Name)
	cmd.Timeout = Limit(lease.DefaultWatchdogTimeout)
	if end, ok := ctx.Deadline(); ok {
		cmd.Timeout = max(time.Until(end), time.Second)
	}
	return cmd
}

func (s *Stopper) isCut(ctx context.Context, d lvm.Device) error {
	l := lvm.New(s.Runner, s.Sys)
	table, err := l.Table(ctx, d.Name)
	if err != nil {
		return err
	}
	if !table.All(lvm.TargetError) {
		return fmt.Errorf("its table is %s", strings.Join(table, ", "))
	}
	suspended, err := l.Suspended(d)
	if err == nil && suspended {
		err = errors.New("the device is suspended with I/O in progress")
	}
	return err
}

func key(d lvm.Device) string { return d.Kernel + " " + d.UUID }
