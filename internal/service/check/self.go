package check

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
)

func checkDaemon(f *Facts) Result {
	var found findings
	switch {
	case f.Alone:
		found.fail("run 'systemctl enable --now virtlvmd.service' and see 'journalctl -u virtlvmd'", "not responding; guests cannot "+
			"start on this host")
	case !f.Status.Ready:
		found.warn("wait, or see 'journalctl -u virtlvmd'", "still starting up")
	}
	return found.result("")
}

func checkProblems(f *Facts) Result {
	var found findings
	for _, a := range f.Status.Alarms {
		if alarm.IsUnsafe(a) {
			found.fail("see 'virtlvm status'", "%s", alarm.Line(a))
		} else {
			found.warn("see 'virtlvm status'", "%s", alarm.Line(a))
		}
	}
	return found.result("")
}

// bootUnits lists the units that must start at boot.
func bootUnits() []string {
	return []string{"virtlvmd.service", "lvmlockd.service", "sanlock.service"}
}

// enableUnit returns the remedy for a disabled or masked unit.
func enableUnit(name string, u Unit) string {
	if u.Enabled == "masked" {
		return fmt.Sprintf("run %s and %s", api.Advise("systemctl unmask %s", name), api.Advise("systemctl enable %s", name))
	}
	return "run 'virtlvm setup' or " + api.Advise("systemctl enable %s", name).String()
}

func checkBoot(f *Facts) Result {
	if f.Units.Err != nil {
		return skip("cannot query systemd: %s", f.Units.Err)
	}
	var found findings
	for _, name := range bootUnits() {
		u := f.Units.Value[name]
		if name != "virtlvmd.service" && (f.claimsOnly() || f.dlmOnly()) { // the cluster stack may start lvmlockd
			continue
		}
		if !u.Loaded {
			found.fail("install the package that provides the unit", "%s is not installed", name)
		} else if u.Enabled == "disabled" || u.Enabled == "masked" {
			found.fail(enableUnit(name, u), "%s is %s; guests cannot start after a reboot", name, u.Enabled)
		}
	}
	// On most distributions sanlock.service pulls in wdmd even if it is disabled.
	if w := f.Units.Value["wdmd.service"]; w.Loaded && !f.dlmOnly() && (w.Enabled == "masked" || w.Enabled == "disabled" && f.Watchdog.Value.Daemon == 0) {
		found.warn(enableUnit("wdmd.service", w), "wdmd.service is %s; this host may have no watchdog after a reboot", w.Enabled)
	}
	for _, name := range []string{"virtqemud.service", "libvirtd.service"} {
		if u := f.Units.Value[name]; u.Loaded && !slices.Contains(u.After, "virtlvmd.service") {
			found.warn("reinstall virtlvm to restore "+name+".d/50-virtlvm.conf", "%s is not ordered after virtlvmd.service; "+
				"guests may fail to autostart", name)
		}
	}
	return found.result("")
}

func checkShutdown(f *Facts) Result {
	var found findings
	switch u := f.Units.Value[shutdownUnit]; {
	case f.Units.Err != nil:
		return skip("cannot query systemd: %s", f.Units.Err)
	case !u.Loaded, u.Enabled == "masked":
		return skip("%s is masked or not installed", shutdownUnit)
	case u.Enabled != "enabled" || u.Active != "active":
		found.warn("run 'systemctl enable --now virtlvm-shutdown'", "a reboot of this host stops its guests instead of migrating them")
	}
	return found.result("")
}

func checkSockets(f *Facts) Result {
	var found findings
	for _, s := range f.Sockets {
		if s.Bad != "" {
			found.fail("run 'systemctl restart virtlvmd.socket virtlvmd-ro.socket virtlvmd-peer.socket virtlvmd.service'", "%s %s", s.Path, s.Bad)
		}
	}
	return found.result("")
}

func checkBreakGlass(f *Facts) Result {
	var found findings
	if f.BreakGlass != "" {
		found.fail("run "+api.Advise("rm %s", f.BreakGlass).String(), "enabled; guests start unprotected while %s exists", f.BreakGlass)
	}
	return found.result("off")
}

func checkConfig(f *Facts) Result {
	var found findings
	if f.Config != nil {
		found.fail("run 'virtlvm config check'", "invalid: %s", f.Config)
	}
	return found.result("")
}

func checkDatabase(f *Facts) Result {
	const fix = "free disk space and see 'virtlvm status'"
	var found findings
	switch {
	case f.NoData && f.Alone:
		return skip("not created yet")
	case f.NoData:
		found.fail(fix, "missing; guests cannot start until it can be created")
	case errors.Is(f.Damage.Err, context.DeadlineExceeded):
		found.warn("", "the integrity check timed out before finding any error")
	case f.Damage.Err != nil:
		found.fail(fix, "%s", f.Damage.Err)
	case f.Damage.Value != "":
		found.fail("run 'systemctl restart virtlvmd' to create a new database; guests and locks are not affected", "corrupt: %s", f.Damage.Value)
	}
	if s := f.Status.Database; !f.Alone && s != "ok" {
		found.fail(fix, "%s", s)
	}
	return found.result("")
}

// Free space thresholds, in bytes. /run on a small host has about 200 MiB.
const (
	roomFail = 32 << 20
	roomWarn = 128 << 20
)

func checkSpace(f *Facts) Result {
	var found findings
	var free []string
	for _, s := range f.Spaces {
		size := api.FormatSize(int64(min(s.Free, math.MaxInt64)))
		fix := "free space in the file system of " + s.Path
		switch {
		case s.Err != nil:
			found.warn("", "%s", s.Err)
		case s.Free < roomFail:
			found.fail(fix, "%s has %s free; guests cannot start if the journal cannot be written", s.Path, size)
		case s.Files < 100:
			found.fail(fix, "%s has %d free inodes", s.Path, s.Files)
		case s.Free < roomWarn:
			found.warn(fix, "%s has %s free", s.Path, size)
		}
		free = append(free, fmt.Sprintf("%s: %s", s.Path, size))
	}
	return found.result("%s", join(free, ", "))
}

func checkSpool(f *Facts) Result {
	var found findings
	if n := f.Spool.Waiting; n > 0 {
		found.warn("wait a few seconds, then see 'virtlvm hooks'", "unprocessed events: %d", n)
	}
	if n := f.Spool.Broken; n > 0 {
		found.warn("inspect and delete the *.broken files in the spool directory", "unreadable events: %d", n)
	}
	return found.result("")
}
