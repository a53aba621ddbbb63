package check

import (
	"context"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/ports"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/san/lvm"
)

// moreRows are those of libvirt, guests, volumes, hosts and virtlvm itself.
func moreRows() []row {
	const p, w, f, s = api.CheckPass, api.CheckWarn, api.CheckFail, api.CheckSkip
	return []row{
		{"libvirt.daemon", "none", func(f *Facts) { f.Libvirt.Value = nil; delete(f.Units.Value, "libvirtd.service") }, f, "not installed", "install"},
		{"libvirt.daemon", "stopped", func(f *Facts) { f.Libvirt.Value = nil }, w, "not running", ""},
		{"libvirt.daemon", "on demand", func(f *Facts) {
			f.Libvirt.Value, f.Units.Value["virtqemud.socket"] = nil, Unit{Active: "active"}
		}, p, "virtqemud is socket-activated", ""},
		{"libvirt.daemon", "not known", func(f *Facts) { f.Libvirt = Got[[]Process]{Err: errBroken} }, w, "cannot be determined: broken in two lines", ""},

		{"libvirt.hook", "none", func(f *Facts) { f.Hook.Ours = nil }, f, "guests start unprotected", "install-hook"},
		{"libvirt.hook", "unreadable", func(f *Facts) { f.Hook.Err = errBroken }, f, "broken", ""},
		{"libvirt.hook", "not executable", func(f *Facts) { f.hook().Mode = 0o644 }, f, "/etc/libvirt/hooks/qemu is not executable; guests start unprotected", "chmod 0755 /etc/libvirt/hooks/qemu"},
		{"libvirt.hook", "writable for all", func(f *Facts) { f.hook().Mode = 0o757 }, f, "/etc/libvirt/hooks/qemu is writable by users other than root", "chown"},
		{"libvirt.hook", "somebody's", func(f *Facts) { f.hook().UID = 1000 }, f, "/etc/libvirt/hooks/qemu is writable by users other than root", ""},
		{"libvirt.hook", "a link", func(f *Facts) { f.hook().Mode = 0o755 | link }, w, "/etc/libvirt/hooks/qemu is a symbolic link", ""},
		{"libvirt.hook", "twice", func(f *Facts) {
			f.Hook.Ours = append(f.Hook.Ours, HookFile{Path: "/etc/libvirt/hooks/qemu.d/50-virtlvm", Mode: 0o755})
		}, w, "runs both", "remove one"},

		{"libvirt.hook_current", "another", func(f *Facts) { f.Hook.Same = false }, f, "/etc/libvirt/hooks/qemu differs from the packaged hook /usr/lib/virtlvm/qemu", "install-hook"},
		{"libvirt.hook_current", "no package", func(f *Facts) { f.Hook.Unknown = "not from a package" }, s, "not from a package", ""},
		{"libvirt.hook_current", "no hook", func(f *Facts) { f.Hook.Ours = nil }, s, "the hook is not installed", ""},

		{"libvirt.hook_seen", "never called, older than libvirt", func(f *Facts) { f.HookCalls = nil; f.Running.Value = running.Snapshot{} }, p, "libvirtd was started or reloaded after the hook was installed", ""},
		{"libvirt.hook_seen", "newer than libvirt", func(f *Facts) { unseen(f); f.Running.Value = running.Snapshot{} }, w, "libvirtd was started before the hook was installed", "systemctl reload libvirtd.service"},
		{"libvirt.hook_seen", "newer, and a guest started without", unseen, f, "libvirtd started guest vm1 without calling the hook; its guests run unprotected", "systemctl reload libvirtd.service"},
		{"libvirt.hook_seen", "newer, guest older", func(f *Facts) { unseen(f); f.hook().Changed = now }, w, "libvirtd was started before the hook was installed; guests may start unprotected", ""},
		{"libvirt.hook_seen", "newer, guest started before what the journal keeps", func(f *Facts) { unseen(f); f.Keep = time.Hour }, w, "libvirtd was started before the hook was installed; guests may start unprotected", ""},
		{"libvirt.hook_seen", "newer, journal unreadable", func(f *Facts) {
			unseen(f)
			f.HookCalls = map[int]Got[time.Time]{300: {Err: errBroken}}
		}, w, "libvirtd was started before the hook was installed; guests may start unprotected", ""},
		{"libvirt.hook_seen", "newer, reloaded since", func(f *Facts) {
			unseen(f)
			f.Running.Value = running.Snapshot{}
			u := f.Units.Value["libvirtd.service"]
			u.Changed = f.hook().Modified.Add(time.Second)
			f.Units.Value["libvirtd.service"] = u
		}, p, "libvirtd was started or reloaded after the hook was installed", ""},
		{"libvirt.hook_seen", "newer, not run by its unit, which was stopped since", func(f *Facts) {
			unseen(f)
			f.Running.Value = running.Snapshot{}
			f.Units.Value["libvirtd.service"] = Unit{Active: "inactive", Changed: f.hook().Modified.Add(time.Second)}
		}, w, "libvirtd was started before the hook was installed; guests may start unprotected", ""},
		{"libvirt.hook_seen", "newer, beside an older one", func(f *Facts) {
			unseen(f)
			f.Running.Value = running.Snapshot{}
			f.Hook.Others = []HookFile{{Mode: 0o755, Changed: boot}}
		}, p, "", ""},
		{"libvirt.hook_seen", "newer, beside an older one that cannot be run", func(f *Facts) {
			unseen(f)
			f.Running.Value = running.Snapshot{}
			f.Hook.Others = []HookFile{{Mode: 0o644, Changed: boot}}
		}, w, "", ""},
		{"libvirt.hook_seen", "libvirt down", func(f *Facts) { f.Libvirt.Value = nil }, p, "libvirt will load the hook when it starts", ""},
		{"libvirt.hook_seen", "no hook", func(f *Facts) { f.Hook.Ours = nil }, s, "the hook is missing or not executable", ""},
		{"libvirt.hook_seen", "not known", func(f *Facts) { f.Libvirt.Err = errBroken }, w, "cannot be determined: broken in two lines", ""},

		{"libvirt.confinement", "has run", func(f *Facts) { f.SELinux.Enforcing = true }, p, "libvirtd has run the hook", ""},
		{"libvirt.confinement", "AppArmor without the rule", func(f *Facts) {
			f.HookCalls, f.AppArmor = nil, AppArmor{Enabled: true, Enforced: []string{"libvirtd"}}
		}, f, "the AppArmor profile of libvirtd does not allow the hook to run", "rmix"},
		{"libvirt.confinement", "AppArmor with the rule", func(f *Facts) {
			f.HookCalls, f.AppArmor = nil, AppArmor{Enabled: true, Enforced: []string{"libvirtd"}, Allows: true}
		}, p, "", ""},
		{"libvirt.confinement", "AppArmor not known", func(f *Facts) { f.HookCalls, f.AppArmor = nil, AppArmor{Enabled: true, Err: errBroken} }, w, "broken", ""},
		{"libvirt.confinement", "SELinux and virtqemud", func(f *Facts) {
			f.HookCalls, f.SELinux.Enforcing = nil, true
			f.Units.Value["virtqemud.socket"] = Unit{Active: "active"}
		}, p, "", ""},
		{"libvirt.confinement", "SELinux, wrong type", func(f *Facts) {
			f.HookCalls, f.SELinux = nil, SELinux{Enforcing: true, Label: "unconfined_u:object_r:user_home_t:s0"}
		}, w, "type user_home_t", "restorecon"},
		{"libvirt.confinement", "SELinux and libvirtd", func(f *Facts) {
			f.HookCalls, f.SELinux = nil, SELinux{Enforcing: true, Label: "system_u:object_r:virt_hook_t:s0"}
		}, p, "", ""},

		{"libvirt.pools", "starts with libvirt", pool(Pool{Name: "p 1", VG: "vg_san", Autostart: true}), w, "pool \"p 1\" autostarts, which can briefly lock every idle volume in vg_san", "--disable"},
		{"libvirt.pools", "defined", pool(Pool{Name: "p", VG: "vg_san"}), p, "", ""},
		{"libvirt.pools", "with claims", claimedPool(false), w, "has no lock manager", "do not start"},
		{"libvirt.pools", "autostarts with claims", claimedPool(true), f, "in use on other hosts", "--disable"},
		{"libvirt.pools", "on a host's own VG", pool(Pool{Name: "p", VG: "vg_root", Autostart: true}), p, "", ""},
		{"libvirt.pools", "unreadable", func(f *Facts) { f.Pools.Err = errBroken }, w, "cannot read all pools: broken in two lines", ""},
		{"libvirt.pools", "unlisted", func(f *Facts) { f.VGs.Err = errBroken }, s, "", ""},

		{"guests.definitions", "unreadable", func(f *Facts) { f.Unreadable = []string{"/etc/libvirt/qemu/x.xml: bad"} }, w, "x.xml: bad", "virsh edit"},

		{"guests.migratable", "raid", func(f *Facts) { f.vm1().Unshareable = "of type raid1" }, w, "guest vm1 cannot live-migrate: vg_san/vm1 (vda) is of type raid1", "shut"},
		{"guests.migratable", "nobody's", func(f *Facts) { f.vm2().Unshareable = "of type raid1" }, p, "", ""},
		{"guests.migratable", "unlisted", func(f *Facts) { f.VGs.Err = errBroken }, s, "", ""},

		{"guests.chains", "deep", func(f *Facts) { f.Load.DeepChains = GuestFindings{"db": {"25 images"}} }, w, "25 images", "snapshot list db"},
		{"guests.boot_keys", "outdated", func(f *Facts) { f.BootKeys = GuestFindings{"db": {"lacks them"}} }, w, "lacks them", "set db --update"},
		{"guests.discards", "silent", func(f *Facts) { f.Discards.Value.Unknown = []string{"kvm-b"} }, w, "of kvm-b", "repeat"},
		{"guests.disk_speed", "untuned", func(f *Facts) { f.Load.Untuned = GuestFindings{"db": {"lacks it"}} }, w, "lacks it", "set db --tune"},
		{"guests.migration_transport", "no address", func(f *Facts) { f.Load.Transport.Network = errBroken }, f, "broken in two", "no guest"},
		{portsID, "blocked", func(f *Facts) { f.Ports.Blocked = []ports.Blocked{{To: "kvm-a", Problem: "shut", Fix: "open"}} }, f, "shut", "open"},
		{portsID, "untested", func(f *Facts) { f.Ports = ports.Result{} }, s, "--cluster", ""},
		{"virtlvm.aio", "default", func(f *Facts) { f.AIO = AIO{Used: 4096, Max: 65536} }, w, "room for 30 more guests", "sysctl --system"},
		{"virtlvm.aio", "exhausted", func(f *Facts) { f.AIO = AIO{Used: 65000, Max: 65536} }, f, "room for 0 more guests", "sysctl --system"},
		{"virtlvm.aio", "unknown", func(f *Facts) { f.AIO = AIO{} }, s, "does not report", ""},
		{"guests.cache", "unsafe", disk(func(d *Disk) { d.Cache = "unsafe" }), f, "guest vm1: vg_san/vm1 (vda) has cache mode unsafe; flushed data can be lost if the host crashes", "cache='none'"},
		{"guests.cache", "writeback", disk(func(d *Disk) { d.Cache = "writeback" }), w, "cache mode writeback", ""},
		{"guests.cache", "none given", disk(func(d *Disk) { d.Cache = "" }), w, "default (writeback)", ""},
		{"guests.cache", "directsync", disk(func(d *Disk) { d.Cache = "directsync" }), p, "", ""},
		{"guests.cache", "read-only", disk(func(d *Disk) { d.Cache, d.Role = "", model.RoleReadOnly }), p, "", ""},
		{"guests.cache", "not managed", disk(func(d *Disk) { d.Cache, d.VG = "unsafe", "vg_root" }), p, "", ""},
		{"guests.cache", "unlisted", func(f *Facts) { f.VGs.Err = errBroken }, s, "", ""},

		{"guests.twice", "in one guest", func(f *Facts) {
			f.Guests[0].Disks = append(f.Guests[0].Disks, Disk{Target: "vdb", Path: "/dev/mapper/vg_san-vm1", Role: model.RoleWritable, VG: "vg_san", LV: "vm1"})
		}, f, "a guest writes to vg_san/vm1 through two disks (vm1 vda as /dev/vg_san/vm1, vm1 vdb as /dev/mapper/vg_san-vm1) and cannot start", "remove one"},
		{"guests.twice", "in two guests", func(f *Facts) {
			f.Guests = append(f.Guests, Guest{Name: "vm9", UUID: "u9", Disks: f.Guests[0].Disks})
		}, w, "vg_san/vm1 is writable in several guests (vm1 vda as /dev/vg_san/vm1, vm9 vda as /dev/vg_san/vm1); only one of them can run at a time", "shareable"},
		{"guests.twice", "read by another", func(f *Facts) {
			d := f.Guests[0].Disks[0]
			d.Role = model.RoleReadOnly
			f.Guests = append(f.Guests, Guest{Name: "vm9", UUID: "u9", Disks: []Disk{d}})
		}, p, "", ""},
		{"guests.twice", "unlisted", func(f *Facts) { f.VGs.Err = errBroken }, s, "", ""},

		{"guests.block_jobs", "into a shared one", job(model.Actual{Lock: model.ModeSH, Active: true}), f, "guest vm1: the commit job on vda writes to vg_san/vm2 without an exclusive lock (sh)", "--abort"},
		{"guests.disks_agree", "differing", func(f *Facts) { f.Differing = GuestFindings{"db": {"no vdb"}} }, w, "no vdb", "guest resolve db"},
		{"guests.hardware", "tied", func(f *Facts) { f.Ties.Warnings = []string{"vm1 cannot run on kvm-b"} }, w, "vm1 cannot run on kvm-b", "CPU model is Nehalem"},
		{"guests.registered", "no room", func(f *Facts) { f.Registered.Warnings = []string{"if kvm-a fails, no host can restart vm1"} }, w, "no host can restart vm1", "free memory"},
		{"guests.block_jobs", "into one of its own", job(model.Actual{Lock: model.ModeEX, Active: true}), p, "", ""},
		{"guests.block_jobs", "not known", func(f *Facts) { f.Jobs = []BlockJob{{Guest: "vm1", Disk: "vda", Type: "commit", Err: errBroken}} }, w, "guest vm1: cannot determine the target of the commit job on vda: broken in two lines", ""},
		{"guests.block_jobs", "no look", func(f *Facts) { f.Running.Err = errBroken }, w, "cannot be determined: broken in two lines", ""},

		{"volumes.dm_without_lock", "one", func(f *Facts) { f.vm2().Actual = model.Actual{Lock: model.ModeOff, Active: true} }, f, "vg_san/vm2 is active without a lock; another host could write to it", "lvchange -an vg_san/vm2"},
		{"volumes.dm_without_lock", "orphaned is no such", func(f *Facts) {
			f.vm1().Actual = model.Actual{Lock: model.ModeEX, Orphan: true, Active: true}
		}, p, "", ""},
		{"volumes.dm_without_lock", "claimed", claims, p, "", ""},
		{"volumes.dm_without_lock", "without a claim", func(f *Facts) { claims(f); f.old().Volumes[0].Actual.Lock = model.ModeOff }, w, "vg_old/vm9 is active without a claim; it blocks guests on other hosts and is not protected from manual activation", "run 'lvchange -an vg_old/vm9' if it is unused, or 'virtlvm volume activate vg_old/vm9' (fails if another host claims it)"},
		{"volumes.dm_without_lock", "claims not known", func(f *Facts) { claims(f); f.Alone, f.old().Volumes[0].Actual.Lock = true, model.ModeOff }, s, "virtlvmd is not running", ""},
		{"volumes.lock_without_dm", "a claim alone", func(f *Facts) { claims(f); f.old().Volumes[0].Actual.Active = false }, p, "", ""},
		{"volumes.dm_without_lock", "locks unreadable", func(f *Facts) { f.Local.Err = errBroken }, s, "locks cannot be read", ""},
		{"volumes.dm_without_lock", "no VG readable", func(f *Facts) { f.san().Err = errBroken }, s, "no volume group can be read", ""},
		{"volumes.lock_without_dm", "one", func(f *Facts) { f.vm2().Actual.Lock = model.ModeSH }, w, "the lock (sh) on inactive volume vg_san/vm2 blocks other hosts", "lvchange -an vg_san/vm2"},
		{"volumes.lock_without_dm", "locks unreadable", func(f *Facts) { f.Local.Err = errBroken }, s, "", ""},
		{"volumes.strangers", "one", func(f *Facts) { f.vm1().Held = false }, w, "vg_san/vm1 is active (ex), but no guest or operator holds it", "lvchange -an vg_san/vm1"},
		{"volumes.strangers", "no daemon", func(f *Facts) { f.Alone = true }, s, "virtlvmd is not running", ""},
		{"volumes.strangers", "unlisted", func(f *Facts) { f.VGs.Err = errBroken }, s, "", ""},
		{"volumes.leftovers", "closed, ours", leftoverDevice(0, true), w, "device vg_san-old is stale", "dmsetup remove --uuid LVM-"},
		{"volumes.leftovers", "closed, somebody's", leftoverDevice(0, false), w, "not activated by virtlvm", "' after identifying what created the device"},
		{"volumes.leftovers", "open", leftoverDevice(2, true), f, "device vg_san-old is open, but its volume was removed; writes can corrupt another volume", "lsof"},
		{"volumes.leftovers", "read without a lock", func(f *Facts) { leftoverDevice(0, true)(f); f.san().Unlocked = true }, s, "under its lock", ""},
		{"volumes.leftovers", "second look without a lock", func(f *Facts) { leftoverDevice(0, true)(f); f.Unlocked = []string{"vg_san"} }, s, "under its lock", ""},
		{"volumes.leftovers", "unreadable", func(f *Facts) { f.Known.Err = errBroken }, s, "", ""},
		{"volumes.leftovers", "nothing read", func(f *Facts) { f.Known.Value = nil }, s, "", ""},
		{"volumes.leftovers", "unlisted", func(f *Facts) { f.VGs.Err = errBroken }, s, "", ""},
		{"volumes.pending", "one", func(f *Facts) {
			f.Status.Pending = []api.Unwanted{{Volume: "vg_san/vm1", Wanted: "ex", Actual: "sh", Reason: "held by kvm-b"}}
		}, w, "vg_san/vm1 should be ex but is sh: held by kvm-b", "virtlvm status"},
		{"volumes.pending", "no daemon", func(f *Facts) { f.Alone = true }, s, "", ""},
		{"volumes.stuck", "one", func(f *Facts) { f.Status.VGs = []api.VG{{Name: "vg_san", Stuck: "'lvs' has not ended"}} }, f, "vg_san: 'lvs' has not ended", ""},
		{"volumes.stuck", "no daemon", func(f *Facts) { f.Alone = true }, s, "", ""},

		{"hosts.reach", "not reached", peers(Peer{Name: "kvm-b", Asked: true, Err: errBroken}), f, "broken in two lines", "peer test kvm-b"},
		{"hosts.reach", "refused", peers(Peer{Name: "kvm-b", Asked: true, Err: api.Version{}.CheckRelease("kvm-b")}), f, "kvm-b runs", "upgrade"},
		{"hosts.reach", "another protocol", peers(Peer{Name: "kvm-b", Asked: true, Version: api.Version{ProtocolMajor: api.ProtocolMajor, ProtocolMinor: api.ProtocolMinor + 1}}), w, "kvm-b uses protocol 1.1, but this host uses 1.0", "upgrade"},
		{"hosts.reach", "alone", peers(), s, "no other live hosts", ""},
		{"hosts.reach", "no daemon", func(f *Facts) { f.Alone, f.Peers.Value = true, nil }, s, "virtlvmd is not running", ""},
		{"hosts.reach", "not asked", peers(Peer{Name: "kvm-b"}), s, "not tested: kvm-b", ""},
		{"hosts.reach", "not all known", func(f *Facts) { f.Peers.Err = errBroken }, w, "the host list is incomplete: broken in two lines", ""},
		{"hosts.reach", "none known", func(f *Facts) { f.Peers = Got[[]Peer]{Err: errBroken} }, s, "broken", ""},

		{"virtlvm.daemon", "down", func(f *Facts) { f.Alone = true }, f, "guests cannot start on this host", "enable --now virtlvmd.service"},
		{"virtlvm.daemon", "first look", func(f *Facts) { f.Status.Ready = false }, w, "still starting up", ""},
		{"virtlvm.problems", "some", func(f *Facts) {
			alarm.AddProblems(&f.Status, alarm.Locks.Raise(alarm.About{Detail: "x is odd"}).On("kvm-a"))
		}, w, "x is odd", "virtlvm status"},
		{"virtlvm.problems", "an alarm", func(f *Facts) {
			alarm.AddProblems(&f.Status, alarm.Unprotected.Raise(alarm.About{Guest: "vm1"}).On("kvm-a"))
		}, f, "not fully protected", ""},
		{"virtlvm.problems", "no daemon", func(f *Facts) { f.Alone = true }, s, "", ""},
		{"virtlvm.boot", "needs unmasking", func(f *Facts) { f.Units.Value["sanlock.service"] = Unit{Loaded: true, Enabled: "masked"} }, f, "sanlock.service is masked", "unmask sanlock.service"},
		{"virtlvm.boot", "disabled", unit("virtlvmd.service", func(u *Unit) { u.Enabled = "disabled" }), f, "virtlvmd.service is disabled", "systemctl enable"},
		{"virtlvm.boot", "missing", unit("lvmlockd.service", func(u *Unit) { u.Loaded = false }), f, "lvmlockd.service is not installed", ""},
		{"virtlvm.boot", "order", unit("libvirtd.service", func(u *Unit) { u.After = nil }), w, "libvirtd.service is not ordered", ""},
		{"virtlvm.boot", "wdmd masked", unit("wdmd.service", func(u *Unit) { u.Enabled = "masked" }), w, "wdmd.service is masked", ""},
		{"virtlvm.boot", "wdmd pulled in", unit("wdmd.service", func(u *Unit) { u.Enabled = "disabled" }), p, "", ""},
		{"virtlvm.shutdown", "disabled", unit(shutdownUnit, func(u *Unit) { u.Enabled = "disabled" }), w, "stops its guests", "enable --now"},
		{"virtlvm.shutdown", "not started", unit(shutdownUnit, func(u *Unit) { u.Active = "inactive" }), w, "stops its guests", ""},
		{"virtlvm.shutdown", "masked", unit(shutdownUnit, func(u *Unit) { u.Enabled = "masked" }), s, "is masked", ""},
		{"virtlvm.boot", "no systemd", func(f *Facts) { f.Units.Err = errBroken }, s, "cannot query systemd: broken in two lines", ""},
		{"virtlvm.sockets", "bad", func(f *Facts) { f.Sockets[0].Bad = "does not exist" }, f, "virtlvm.sock does not exist", "restart"},
		{"virtlvm.break_glass", "on", func(f *Facts) { f.BreakGlass = "/etc/virtlvm/break-glass" }, f, "enabled; guests start unprotected while /etc/virtlvm/break-glass exists", "rm /etc"},
		{"virtlvm.settings", "unreadable", func(f *Facts) { f.Settings.Unread = "damaged" }, api.CheckWarn, "damaged", "cluster show"},
		{"virtlvm.config", "refused", func(f *Facts) { f.Config = errBroken }, f, "invalid: broken in two lines", "config check"},
		{"virtlvm.database", "damaged", func(f *Facts) { f.Damage.Value = "page 3" }, f, "corrupt: page 3", "restart virtlvmd"},
		{"virtlvm.database", "too large", func(f *Facts) { f.Damage.Err = context.DeadlineExceeded }, w, "the integrity check timed out before finding any error", ""},
		{"virtlvm.database", "unreadable", func(f *Facts) { f.Damage.Err = errBroken }, f, "broken", ""},
		{"virtlvm.database", "none", func(f *Facts) { f.NoData = true }, f, "missing; guests cannot start until it can be created", ""},
		{"virtlvm.database", "none yet", func(f *Facts) { f.NoData, f.Alone = true, true }, s, "not created yet", ""},
		{"virtlvm.database", "not writable", func(f *Facts) { f.Status.Database = "disk full" }, f, "disk full", ""},
		{"virtlvm.space", "little", room(Space{Path: "/v", Free: 100 * mib, Files: 1000}), w, "/v has 100.00 MiB free", "free space in the file system of /v"},
		{"virtlvm.space", "a small host's /run", room(Space{Path: "/run/virtlvm", Free: 192 * mib, Files: 1000}), p, "", ""},
		{"virtlvm.space", "none", room(Space{Path: "/v", Free: 3 * mib, Files: 1000}), f, "3.00 MiB free", ""},
		{"virtlvm.space", "no more files", room(Space{Path: "/v", Free: 1000 * mib, Files: 3}), f, "/v has 3 free inodes", ""},
		{"virtlvm.space", "not known", room(Space{Path: "/v", Err: errBroken}), w, "broken", ""},
		{"virtlvm.spool", "waiting", func(f *Facts) { f.Spool.Waiting = 2 }, w, "unprocessed events: 2", ""},
		{"virtlvm.spool", "broken", func(f *Facts) { f.Spool.Broken = 1 }, w, "unreadable events: 1", ""},
	}
}

// unseen: the hook came an hour after libvirtd, which has started vm1 since.
func unseen(f *Facts) {
	f.HookCalls = nil
	f.hook().Modified = boot.Add(time.Hour)
	f.hook().Changed = boot.Add(time.Hour)
	g := f.Running.Value.ByUUID["u1"]
	g.Start = 2 * 3600 * clockTicks
	f.Running.Value.ByUUID["u1"] = g
}

func claimedPool(autostart bool) func(*Facts) {
	return func(f *Facts) {
		f.Pools.Value = []Pool{{Name: "p", VG: "vg_san", Autostart: autostart}}
		for i := range f.VGs.Value {
			f.VGs.Value[i].Claimed = true
		}
	}
}

func pool(p Pool) func(*Facts) { return func(f *Facts) { f.Pools.Value = []Pool{p} } }

func disk(change func(*Disk)) func(*Facts) { return func(f *Facts) { change(&f.Guests[0].Disks[0]) } }

// job adds a commit into vm2, which has the given local state.
func job(has model.Actual) func(*Facts) {
	return func(f *Facts) {
		f.vm2().Actual = has
		f.Jobs = []BlockJob{{Guest: "vm1", Disk: "vda", Type: "commit", Base: Disk{VG: "vg_san", LV: "vm2"}}}
	}
}

func leftoverDevice(open int, ours bool) func(*Facts) {
	return func(f *Facts) {
		uuid := id(goneID).DMUUID()
		f.Devices.Value[uuid] = lvm.Device{Name: "vg_san-old", UUID: uuid, Kernel: "dm-9"}
		f.Open.Value[uuid] = open
		f.Ours[id(goneID)] = ours
	}
}

func peers(all ...Peer) func(*Facts) { return func(f *Facts) { f.Peers.Value = all } }

func unit(name string, change func(*Unit)) func(*Facts) {
	return func(f *Facts) {
		u := f.Units.Value[name]
		change(&u)
		f.Units.Value[name] = u
	}
}

func room(s Space) func(*Facts) { return func(f *Facts) { f.Spaces = []Space{s} } }
