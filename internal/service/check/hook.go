package check

import (
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/running"
)

// Hook paths, relative to the root directory. See packaging/install-hook.sh.
const (
	hookDir   = "etc/libvirt/hooks"
	hookMain  = hookDir + "/qemu"
	hookExtra = hookDir + "/qemu.d/50-virtlvm"
	hookOwn   = "usr/lib/virtlvm/qemu" // the packaged copy
)

const installHook = "run '/usr/lib/virtlvm/install-hook /usr/lib/virtlvm/qemu /etc/libvirt/hooks'"

// Hook describes libvirt's hook directory.
type Hook struct {
	Err    error      // the directory is unreadable
	Ours   []HookFile // main one first
	Others []HookFile // third-party QEMU hooks
	// Same is true if Ours[0] is identical to the packaged copy. Unknown explains why they could not be
	// compared.
	Same    bool
	Unknown string
}

// HookFile is a hook.
type HookFile struct {
	Path     string // with a leading slash
	Mode     fs.FileMode
	UID      uint32
	Modified time.Time
	Changed  time.Time // ctime, which a rename updates
}

func (h HookFile) runs() bool { return h.Mode.Perm()&0o111 != 0 && !h.Mode.IsDir() }

func checkLibvirt(f *Facts) Result {
	var found findings
	var names []string
	for _, p := range f.Libvirt.Value {
		names = append(names, p.Name)
	}
	if len(names) > 0 {
		return pass("%s", strings.Join(names, ", "))
	}
	for _, name := range []string{"virtqemud", "libvirtd"} {
		if f.Units.Value[name+".socket"].Active == "active" {
			return pass("%s is socket-activated", name)
		}
	}
	switch {
	case f.Libvirt.Err != nil:
		return unknown(f.Libvirt.Err)
	case f.Units.Value["virtqemud.service"].Loaded || f.Units.Value["libvirtd.service"].Loaded:
		found.warn("run 'systemctl enable --now libvirtd' (or virtqemud)", "not running")
	default:
		found.fail("install libvirt-daemon-system or libvirt-daemon-driver-qemu", "not installed")
	}
	return found.result("")
}

func checkHook(f *Facts) Result {
	var found findings
	h := f.Hook
	if h.Err != nil {
		found.fail(installHook, "%s", h.Err)
		return found.result("")
	}
	if len(h.Ours) == 0 {
		found.fail(installHook, "not found in /%s; guests start unprotected", hookDir)
		return found.result("")
	}
	for _, file := range h.Ours {
		switch {
		case !file.runs():
			found.fail("run "+api.Advise("chmod 0755 %s", file.Path).String(), "%s is not executable; guests start unprotected", file.Path)
		case file.UID != 0 || file.Mode.Perm()&0o022 != 0:
			found.fail("run "+api.Advise("chown root: %s", file.Path).String()+" and "+
				api.Advise("chmod 0755 %s", file.Path).String(), "%s is writable by users other than root", file.Path)
		case file.Mode&fs.ModeSymlink != 0:
			found.warn(installHook, "%s is a symbolic link; libvirt's AppArmor profile requires a regular file", file.Path)
		}
	}
	if len(h.Ours) > 1 {
		found.warn("remove one of them", "libvirt runs both %s and %s", h.Ours[0].Path, h.Ours[1].Path)
	}
	return found.result("%s", h.Ours[0].Path)
}

func checkHookCurrent(f *Facts) Result {
	switch {
	case len(f.Hook.Ours) == 0:
		return skip("the hook is not installed")
	case f.Hook.Unknown != "":
		return skip("%s", f.Hook.Unknown)
	}
	var found findings
	if !f.Hook.Same {
		found.fail(installHook, "%s differs from the packaged hook /%s", f.Hook.Ours[0].Path, hookOwn)
	}
	return found.result("")
}

// checkHookSeen: verifies that libvirt has detected the hook, which it does only on start or reload. A
// recorded call proves it; otherwise timestamps are compared.
func checkHookSeen(f *Facts) Result {
	switch {
	case len(f.Hook.Ours) == 0 || !f.Hook.Ours[0].runs():
		return skip("the hook is missing or not executable")
	case f.Libvirt.Err != nil:
		return unknown(f.Libvirt.Err)
	case len(f.Libvirt.Value) == 0:
		return pass("libvirt will load the hook when it starts")
	}
	var found findings
	var how []string
	for _, p := range f.Libvirt.Value {
		unit := p.Name + ".service"
		fix := "run " + api.Advise("systemctl reload %s", unit).String()
		repair := Repair{p.Name, activation.Repair{Cmd: run.Cmd{Name: "systemctl", Args: []string{"reload", unit}}}}
		if call := f.HookCalls[p.PID].Value; !call.IsZero() {
			how = append(how, fmt.Sprintf("%s called the hook at %s", p.Name, call.Format(time.DateTime)))
			continue
		}
		guest := f.startedUnseen(p)
		switch {
		case guest != "":
			found.fail(fix, "%s started guest %s without calling the hook; its guests run unprotected", p.Name, show(guest))
			found.repair(repair)
		case f.foundBy(p):
			how = append(how, p.Name+" was started or reloaded after the hook was installed")
		default:
			found.warn(fix, "%s was started before the hook was installed; guests may start unprotected", p.Name)
			found.repair(repair)
		}
	}
	return found.result("%s", strings.Join(how, ", "))
}

// foundBy: reports whether any hook existed when p last started or reloaded. If so, p runs all hooks.
func (f *Facts) foundBy(p Process) bool {
	looked := p.Began
	if u := f.Units.Value[p.Name+".service"]; u.Active == "active" && u.Changed.After(looked) {
		looked = u.Changed
	}
	// Our hook keeps its mtime across upgrades. Others may have been renamed, so use their ctime.
	if f.Hook.Ours[0].Modified.Before(looked) {
		return true
	}
	return slices.ContainsFunc(f.Hook.Others, func(h HookFile) bool { return h.runs() && h.Changed.Before(looked) })
}

// startedUnseen returns a guest that p started after the hook was installed, although p has never
// called the hook.
func (f *Facts) startedUnseen(p Process) string {
	if f.HookCalls[p.PID].Err != nil || f.Running.Err != nil {
		return ""
	}
	for _, uuid := range slices.Sorted(maps.Keys(f.Running.Value.ByUUID)) {
		g := f.Running.Value.ByUUID[uuid]
		if g.Alive != running.Alive || g.Start <= p.Start {
			continue
		}
		// The call for an older guest may have expired from the journal.
		if began := f.since(g.Start); began.After(f.Hook.Ours[0].Changed) && f.Now.Sub(began) < f.Keep {
			return g.Name
		}
	}
	return ""
}

// clockTicks is the number of ticks per second on Linux (USER_HZ).
const clockTicks = 100

// since converts clock ticks since boot to a time.
func (f *Facts) since(ticks uint64) time.Time {
	return f.BootAt.Add(time.Duration(ticks) * time.Second / clockTicks) //nolint:gosec // ticks since boot fit
}
