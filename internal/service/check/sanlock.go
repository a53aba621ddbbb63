package check

import (
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/san/lease"
)

func checkLvmlockd(f *Facts) Result {
	var found findings
	switch {
	case f.Local.Err != nil:
		found.fail("see 'lvmlockctl --info'", "%s", f.Local.Err)
	case !f.Local.Value.LockdRunning && len(f.Local.Value.Orphans) > 0:
		found.fail(f.adoptionRemedy(), "not running, and its locks are orphaned")
	case !f.Local.Value.LockdRunning:
		found.fail("run 'virtlvm setup' or 'systemctl enable --now lvmlockd'", "not running; volumes cannot be locked")
	}
	return f.lockless(found.result(""))
}

func checkSanlock(f *Facts) Result {
	var found findings
	d := f.Sanlock.Value
	switch v := parseVersion(d.Version); {
	case f.Sanlock.Err != nil:
		found.fail("see 'sanlock client status'", "%s", f.Sanlock.Err)
	case !d.Running:
		found.fail("run 'virtlvm setup' or 'systemctl enable --now sanlock'", "not running; leases cannot be acquired or renewed")
	case d.NoHelper:
		found.fail("drain and reboot this host; never restart sanlock while it has lockspaces",
			"its helper process has died, so a lost lease would reset this host instead of stopping its guests")
	case v != nil && slices.Compare(v, sanlockLeast) < 0:
		found.warn("upgrade sanlock to 3.8 or later", "%s is older than any tested version", d.Version)
	}
	return f.lockless(found.result("%s", d.Version))
}

// setupSanlock is the remedy for sanlock's settings. setup restarts sanlock only if it holds no locks.
const setupSanlock = "stop any guests and lockspaces ('vgchange --lockstop'), then run 'virtlvm setup'"

// checkWatchdog: verifies that a host that loses sanlock or its storage is reset before another host
// acquires its leases. Only a watchdog guarantees this.
func checkWatchdog(f *Facts) Result {
	const danger = "split brain is possible if this host loses its leases"
	d, w := f.Sanlock.Value, f.Watchdog.Value
	var found findings
	switch {
	case f.Sanlock.Err != nil || !d.Running:
		return skip("sanlock is not running")
	case !d.UseWatchdog:
		found.fail(setupSanlock+" to set use_watchdog = 1 and override '-w 0'", "disabled in sanlock")
		found.add("", danger)
		return found.result("")
	case f.Watchdog.Err != nil:
		return unknown(f.Watchdog.Err)
	}
	if w.Daemon == 0 {
		found.fail("run 'virtlvm setup' or 'systemctl enable --now wdmd'", "wdmd is not running")
	}
	if len(w.Devices) == 0 {
		found.fail("run 'virtlvm setup', or load a watchdog driver (or softdog) and add it to /etc/modules-load.d", "no watchdog device found")
	}
	if found.state == "" && len(d.Spaces) > 0 && len(w.Open) == 0 {
		found.fail("see 'journalctl -u wdmd'", "lockspaces are started, but wdmd has no watchdog open")
	}
	if err := w.checkTimeouts(d.FireTimeout()); err != nil {
		found.fail(replaceWatchdog, "%s", err)
	}
	if found.state == api.CheckFail {
		found.add("", danger)
	}
	if found.state == "" && len(d.Spaces) == 0 {
		return skip("no lockspace is started, so no watchdog is armed yet")
	}
	return found.result("%s", w.describe())
}

// replaceWatchdog is the remedy for a watchdog that fires too late.
const replaceWatchdog = "run 'virtlvm setup' to select another watchdog, then drain and reboot this host"

// checkTimeouts examines the devices that wdmd has armed.
func (w Watchdog) checkTimeouts(seconds int) error {
	for _, d := range w.Devices {
		if err := d.CheckTimeout(seconds); err != nil && slices.Contains(w.Open, d.Name) {
			return err
		}
	}
	return nil
}

func (w Watchdog) describe() string {
	var all []string
	for _, d := range w.Devices {
		if !slices.Contains(w.Open, d.Name) {
			continue
		}
		text := d.Name
		if d.Identity != "" {
			text += " (" + d.Identity + ")"
		}
		all = append(all, text)
	}
	return join(all, ", ")
}

func checkHostName(f *Facts) Result {
	const fix = setupSanlock + " to set our_host_name"
	var found findings
	want, has := f.SanlockConf["our_host_name"], f.Sanlock.Value.HostName
	if want == "" && !isDefaultName(has) {
		want = has // from its command line
	}
	switch {
	case want == "":
		found.fail(fix, "not set; other hosts cannot identify this host or accept its migrations, and recovery from a power "+
			"failure takes minutes longer")
	case api.CheckHostName(want) != nil:
		found.fail(fix, "%v; other hosts cannot reach this host", api.CheckHostName(want))
	case len(want) > lease.MaxName:
		found.fail(fix+" with --name", "sanlock truncates %s to %d characters, so other hosts cannot reach this host", want, lease.MaxName)
	case has == "":
		return skip("sanlock is not running; the configured name is %s", want)
	case has != want:
		found.fail(setupSanlock+" to restart sanlock", "sanlock is running as %s, but sanlock.conf specifies %s", has, want)
	case f.Host != "" && f.Host != want:
		found.warn("run 'systemctl restart virtlvmd'", "virtlvmd uses the name %s, but sanlock uses %s", f.Host, want)
	}
	return f.lockless(found.result("%s", want))
}

// checkNames reports hosts whose leases can be identified only by number.
func checkNames(f *Facts) Result {
	looked := 0
	var found findings
	for _, vg := range slices.Sorted(maps.Keys(f.HostTables)) {
		t := f.HostTables[vg]
		if t.Err != nil {
			continue
		}
		looked++
		for _, id := range slices.Sorted(maps.Keys(t.Value)) {
			h := t.Value[id]
			if h.State == model.HostDead || h.Self {
				continue
			}
			if h.Name == "" || api.CheckHostName(h.Name) != nil || isDefaultName(h.Name) {
				found.warn("on that host, "+setupSanlock+" to set our_host_name",
					"host_id %d has no usable host name in %s (%q)", id, vg, h.Name)
			}
		}
	}
	if looked == 0 {
		return skip("no lockspace can be read")
	}
	return found.result("")
}

// isDefaultName recognises what sanlock calls a host without our_host_name: a uuid, a dot,
// and the start of the host's name.
func isDefaultName(name string) bool {
	uuid, _, ok := strings.Cut(name, ".")
	return ok && len(uuid) == 36 && strings.Count(uuid, "-") == 4
}
