package check

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/capacity"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/engine/status"
	"virtlvm/internal/san/lease"
	"virtlvm/internal/san/lvm"
)

var errBroken = errors.New("broken\nin two lines")

// row injects a fault into a healthy host and gives the expected result of one check.
type row struct {
	id, name string
	spoil    func(*Facts)
	state    string
	detail   string // expected substring
	fix      string // expected substring
}

func rows() []row {
	const p, w, f, s = api.CheckPass, api.CheckWarn, api.CheckFail, api.CheckSkip
	return []row{
		{"libvirt.gate", "off", func(f *Facts) { f.Gate = Gate{} }, w, "not enabled", "setup --gate on"},
		{"libvirt.gate", "qemu.conf replaced", func(f *Facts) { f.Gate.Driver = "" }, w, "not enabled", "setup --gate on"},
		{"libvirt.gate", "no restart", func(f *Facts) { f.Gate.Loaded = "" }, w, "libvirtd has not been restarted", "setup --gate on"},
		{"libvirt.gate", "virtlockd", func(f *Facts) { f.Gate.Gate = false }, w, "uses virtlockd", "drain"},
		{"libvirt.gate", "defeated", func(f *Facts) { f.Gate.Overrides = []string{"auto_disk_leases"} }, w, "hides images", "--gate on"},
		{"libvirt.gate", "no driver", func(f *Facts) { f.Gate.Installed = false }, f, "libvirt cannot start", "plugin-lockd"},
		{"libvirt.gate", "silent", func(f *Facts) { f.Gate.Silent = errBroken }, f, "does not answer", "journalctl"},

		{"lvm.tools", "no sanlock", func(f *Facts) { f.Missing = []string{"sanlock"} }, f, "not installed: sanlock", "install sanlock"},
		{"lvm.tools", "no qemu-img", func(f *Facts) { f.Missing = []string{"qemu-img"} }, w, "guests with backing chains cannot start", "qemu-utils"},
		{"lvm.tools", "both", func(f *Facts) { f.Missing = []string{"ssh", "lvs"} }, f, "ssh is not installed: live migration is unavailable; not installed: lvs", "install openssh-client or openssh-clients; install lvm2"},

		{"lvm.version", "tried, with limits", func(f *Facts) { f.LVMVersion.Value = "2.03.16" }, p, "2.03.16; lvchange does not refuse to share snapshot origins; LVM errors omit the lock holder", ""},
		{"lvm.version", "writecache", func(f *Facts) { f.LVMVersion.Value = "2.03.31" }, p, "writecache", ""},
		{"lvm.version", "not tried", func(f *Facts) { f.LVMVersion.Value = "2.03.12" }, w, "older than 2.03.16", "upgrade"},
		{"lvm.version", "too old", func(f *Facts) { f.LVMVersion.Value = "2.03.11" }, f, "no autoactivation property", "upgrade"},
		{"lvm.version", "newer", func(f *Facts) { f.LVMVersion.Value = "2.04.1" }, w, "newer than 2.03.40", ""},
		{"lvm.version", "odd", func(f *Facts) { f.LVMVersion.Value = "git" }, w, "cannot be determined: invalid version \"git\"", ""},
		{"lvm.version", "no answer", func(f *Facts) { f.LVMVersion.Err = errBroken }, w, "cannot be determined: broken in two lines", ""},
		{"lvm.version", "no LVM", func(f *Facts) { f.LVMVersion.Err, f.Missing = errBroken, []string{"lvs"} }, s, "not installed", ""},

		{"lvm.use_lvmlockd", "off", func(f *Facts) { f.LVMConfig.Value["use_lvmlockd"] = "0" }, f, "LVM acquires no cluster locks on this host", "use_lvmlockd = 1"},
		{"lvm.use_lvmlockd", "no answer", func(f *Facts) { f.LVMConfig.Err = errBroken }, w, "cannot be determined: broken in two lines", ""},
		{"lvm.use_lvmlockd", "no LVM", func(f *Facts) { f.LVMConfig.Err, f.Missing = errBroken, []string{"lvmconfig"} }, s, "not installed", ""},
		{"lvm.use_lvmlockd", "unknown setting", func(f *Facts) { delete(f.LVMConfig.Value, "use_lvmlockd") }, w, "cannot be determined: lvmconfig does not report use_lvmlockd", ""},

		{"lvm.host_id", "not set", func(f *Facts) { f.LVMConfig.Value["host_id"] = "0" }, f, "not set", "lvmlocal.conf"},
		{"lvm.host_id", "out of range", func(f *Facts) { f.LVMConfig.Value["host_id"] = "2001" }, f, "\"2001\" is not a number from 1 to 2000", ""},
		{"lvm.host_id", "changed", func(f *Facts) { f.LVMConfig.Value["host_id"] = "7" }, w, "lockspace of vg_san was started with 1", ""},
		{"lvm.host_id", "no answer", func(f *Facts) { f.LVMConfig.Err = errBroken }, w, "cannot be determined: broken in two lines", ""},

		{"lvm.host_id_unique", "somebody else's, started", func(f *Facts) { f.LVMConfig.Value["host_id"] = "2" }, f, "in vg_san, host_id 2 belongs to kvm-b", "another host_id"},
		{"lvm.host_id_unique", "somebody else's, not started", func(f *Facts) {
			f.HostTables, f.DiskHosts = nil, map[string]Got[map[int]string]{"vg_san": {Value: map[int]string{1: "kvm-x"}}}
		}, f, "belongs to kvm-x", ""},
		{"lvm.host_id_unique", "free", func(f *Facts) { f.LVMConfig.Value["host_id"] = "9" }, p, "", ""},
		{"lvm.host_id_unique", "not set", func(f *Facts) { f.LVMConfig.Value["host_id"] = "0" }, s, "host_id is unset", ""},
		{"lvm.host_id_unique", "unreadable", func(f *Facts) { f.HostTables["vg_san"] = Got[map[int]lease.Host]{Err: errBroken} }, s, "no lockspace can be read", ""},
		{"lvm.host_id_unique", "no sanlock", func(f *Facts) { f.Sanlock.Value = lease.Daemon{} }, s, "sanlock is not running", ""},

		{"lvm.lvmlockd", "down", func(f *Facts) { f.Local.Value.LockdRunning = false }, f, "not running", "enable --now lvmlockd"},
		{"lvm.lvmlockd", "down with orphans", func(f *Facts) {
			f.Local.Value = lease.Local{Orphans: []lease.Orphan{{VG: "vg_san", LV: lv1UUID, Mode: model.ModeEX}}}
		}, f, "not running, and its locks are orphaned", "check --fix"},
		{"lvm.lvmlockd", "no answer", func(f *Facts) { f.Local.Err = errBroken }, f, "broken", ""},

		{"lvm.managed", "unlisted", func(f *Facts) { f.VGs.Err = errBroken }, f, "broken", "vgs"},
		{"lvm.managed", "none", func(f *Facts) { f.VGs.Value = f.VGs.Value[1:] }, w, "no guest on this host is protected", "run 'virtlvm setup' to create or join a shared volume group"},
		{"lvm.managed", "unreadable", func(f *Facts) { f.san().Err = errBroken }, f, "broken", ""},
		{"lvm.managed", "stuck", func(f *Facts) { f.san().Stuck, f.san().Err = true, errBroken }, f, "an LVM command is stuck on vg_san", "storage"},
		{"lvm.managed", "idm", func(f *Facts) {
			f.VGs.Value = append(f.VGs.Value, status.Condition{VG: lvm.VG{Name: "vg_idm", LockType: "idm"}})
		}, w, "vg_idm uses idm", "exclude"},
		{"lvm.managed", "not seen", func(f *Facts) { f.Scope = []string{"vg_san", "vg_lost"} }, w, "vg_lost is named in virtlvm.toml", ""},

		{"lvm.unshared", "a guest on a plain one", func(f *Facts) {
			f.Guests[0].Disks = append(f.Guests[0].Disks, Disk{VG: "vg_root", LV: "x"}, Disk{VG: "vg_root", LV: "y"})
		}, w, "vg_root is not a shared volume group; its guests (vm1) could run on two hosts", "--lock-type sanlock vg_root"},
		{"lvm.unshared", "unlisted", func(f *Facts) { f.VGs.Err = errBroken }, s, "cannot be listed", ""},

		{"lvm.unshared", "a guest on a claimed one", func(f *Facts) {
			claims(f)
			f.Guests[0].Disks = append(f.Guests[0].Disks, Disk{VG: "vg_old", LV: "x"})
		}, p, "", ""},

		{"lvm.claims", "agree", claims, p, "vg_old (kvm-a, kvm-b)", ""},
		{"lvm.claims", "silent", func(f *Facts) { claims(f); f.Claims["vg_old"]["kvm-b"] = errBroken }, f, "kvm-b of vg_old: broken", "virtlvm host fenced kvm-b"},
		{"lvm.claims", "fenced", func(f *Facts) { claims(f); f.Claims["vg_old"]["kvm-b"] = locking.ErrFenced }, w, "member kvm-b of vg_old is unreachable and marked as fenced", "virtlvm host fenced kvm-b --withdraw"},
		{"lvm.claims", "not a member", func(f *Facts) { claims(f); f.Members["vg_old"] = []string{"kvm-b", "kvm-c"} }, f, "kvm-a is not a member of vg_old (kvm-b, kvm-c)", "virtlvm.toml"},
		{"lvm.claims", "not seen", func(f *Facts) { claims(f); f.VGs.Value = f.VGs.Value[:2] }, w, "vg_old has unsafe_claims in virtlvm.toml but was not found on this host", ""},
		{"lvm.claims", "converted", func(f *Facts) { claims(f); f.VGs.Value[2].VG.LockType = "sanlock" }, w, "unsafe_claims is ignored because vg_old now has lock type sanlock", "remove [vg.vg_old] from virtlvm.toml"},
		{"lvm.claims", "unlisted", func(f *Facts) { f.VGs.Err = errBroken }, s, "cannot be listed", ""},

		// A host without lvmlockd and sanlock, all of whose volumes are claimed.
		{"lvm.tools", "claims alone", lockless, p, "", ""},
		{"lvm.tools", "claims alone, and no dmsetup", func(f *Facts) { lockless(f); f.Missing = append(f.Missing, "dmsetup") }, f, "not installed: dmsetup", ""},
		{"lvm.use_lvmlockd", "claims alone", lockless, s, "no volume group uses lvmlockd", ""},
		{"lvm.host_id", "claims alone", lockless, s, "no volume group uses lvmlockd", ""},
		{"lvm.lvmlockd", "claims alone", lockless, s, "no volume group uses lvmlockd", ""},
		{"lvm.managed", "claims alone", lockless, p, "vg_old", ""},
		{"sanlock.daemon", "claims alone", lockless, s, "no volume group uses lvmlockd", ""},
		{"sanlock.host_name", "claims alone", lockless, s, "no volume group uses lvmlockd", ""},
		{"virtlvm.boot", "claims alone", lockless, p, "", ""},
		{"virtlvm.boot", "claims alone, and no virtlvmd", func(f *Facts) { lockless(f); delete(f.Units.Value, "virtlvmd.service") }, f, "virtlvmd.service is not installed", ""},
		{"lvm.lvmlockd", "claims, and locks elsewhere", func(f *Facts) { claims(f); f.Local.Value.LockdRunning = false }, f, "not running", ""},

		{"lvm.lockspaces", "stopped", func(f *Facts) { f.san().Started = false }, f, "lockspace of vg_san is not started", "--lockstart vg_san"},
		{"lvm.lockspaces", "nothing to manage", func(f *Facts) { f.VGs.Value = nil }, s, "no managed volume groups", ""},
		{"lvm.lockspaces", "unlisted", func(f *Facts) { f.VGs.Err = errBroken }, s, "cannot be listed", ""},

		{"lvm.global_lock", "two", func(f *Facts) {
			f.Lockspaces.Value = append(f.Lockspaces.Value, lease.Lockspace{VG: "vg2", GlobalLock: true})
		}, f, "vg_san and vg2 each have a global lock", "--gl-disable"},
		{"lvm.global_lock", "none", func(f *Facts) { f.Lockspaces.Value[0].GlobalLock = false }, f, "not found in vg_san", "--gl-enable vg_san"},
		{"lvm.global_lock", "perhaps in a stopped one", func(f *Facts) { f.Lockspaces.Value = nil }, s, "not started", ""},
		{"lvm.global_lock", "no sanlock VG", func(f *Facts) { f.VGs.Value, f.Lockspaces.Value = f.VGs.Value[1:], nil }, s, "no volume group uses sanlock", ""},
		{"lvm.global_lock", "lvmlockd down", func(f *Facts) { f.LockdDown = true }, s, "cannot be listed", ""},

		{"lvm.autoactivation", "on", func(f *Facts) { f.san().VG.Autoactivation = true }, w, "enabled for vg_san; a booting host can activate every unlocked volume and block guests on other hosts", "vgchange --setautoactivation n vg_san"},
		{"lvm.autoactivation", "on for a claimed one", func(f *Facts) { claims(f); f.old().VG.Autoactivation = true }, w, "enabled for vg_old; a booting host can activate every unlocked volume and block guests on other hosts", "on one host only, while no other host modifies the volume group, run 'vgchange --setautoactivation n vg_old'"},
		{"lvm.autoactivation", "unlisted", func(f *Facts) { f.VGs.Err = errBroken }, s, "", ""},

		{"lvm.activators", "all", activator("ExecStart=/sbin/vgchange -ay"), w, "/etc/systemd/system/x.service activates every unlocked volume ('ExecStart=/sbin/vgchange -ay'), which blocks guests on other hosts", "remove the command, or restrict it to other volume groups"},
		{"lvm.activators", "a managed one", activator("vgchange -aly vg_root vg_san"), w, "", ""},
		{"lvm.activators", "the host's own", activator("vgchange -ay vg_root"), p, "", ""},
		{"lvm.activators", "unlisted", func(f *Facts) { f.VGs.Err = errBroken }, s, "", ""},

		{"lvm.lease_area", "full and cannot grow", func(f *Facts) { f.LeaseVolumes["vg_san"], f.san().VG.Free = 69*mib, 0 }, f, "the lease area of vg_san is full (2 leases)", "free 256 MiB"},
		{"lvm.lease_area", "nearly full", func(f *Facts) { f.LeaseVolumes["vg_san"], f.san().VG.Free = 72*mib, 255*mib }, w, "the lease area of vg_san has space for 3 more volumes and cannot be extended", ""},
		{"lvm.lease_area", "full and grows", func(f *Facts) { f.LeaseVolumes["vg_san"] = 69 * mib }, p, "vg_san: 2 of 2", ""},
		{"lvm.lease_area", "must not grow", func(f *Facts) {
			f.LeaseVolumes["vg_san"], f.LVMConfig.Value["sanlock_lv_extend"] = 69*mib, "0"
		}, f, "the lease area of vg_san is full (2 leases); volumes cannot be created", "sanlock_lv_extend"},
		{"lvm.lease_area", "sectors of 4 KiB", func(f *Facts) {
			f.Sanlock.Value.Spaces["vg_san"] = lease.Space{AlignSize: 8 * mib}
			f.LeaseVolumes["vg_san"] = 1024 * mib
		}, p, "vg_san: 2 of 61", ""},
		{"lvm.lease_area", "not active", func(f *Facts) { f.LeaseVolumes = nil }, s, "no lockspace is started", ""},
		{"lvm.lease_area", "setting unknown", func(f *Facts) { f.LVMConfig.Value = nil }, s, "sanlock_lv_extend", ""},
		{"lvm.lease_area", "unlisted", func(f *Facts) { f.VGs.Err = errBroken }, s, "", ""},

		{"lvm.capacity", "low", func(f *Facts) { f.san().Space = overcommitted(10 * mib) }, w, "vg_san is low on space", "vg space vg_san"},
		{"lvm.capacity", "full", func(f *Facts) { f.san().Space = overcommitted(0) }, f, "vg_san is full", "vg space vg_san"},
		{"lvm.capacity", "overcommitted", func(f *Facts) { f.san().Space = overcommitted(50 * mib) }, p, "overcommit 2.50", ""},
		{"lvm.capacity", "unlisted", func(f *Facts) { f.VGs.Err = errBroken }, s, "", ""},

		{"lvm.metadata", "ample", metadata(128*mib, 63*mib), p, "1.00 MiB of 64.00 MiB used", ""},
		{"lvm.metadata", "low", metadata(mib, mib/8), w, "75% full", "Enlarge the metadata area"},
		{"lvm.metadata", "reserved", metadata(mib, 45000), f, "are refused", "Enlarge the metadata area"},
		{"lvm.metadata", "beyond the buffer", metadata(128*mib, 59*mib), w, "can process only 8.00 MiB", "io_memory_size"},
		{"lvm.metadata", "unlisted", func(f *Facts) { f.VGs.Err = errBroken }, s, "", ""},
		{"lvm.volumes", "at the limit", func(f *Facts) { f.san().Count = 2000 }, p, "vg_san: 2000 of 2000", ""},
		{"lvm.volumes", "beyond it", func(f *Facts) { f.san().Count = 2001 }, w, "it has 2001", "Add a volume group"},
		{"lvm.volumes", "unlisted", func(f *Facts) { f.VGs.Err = errBroken }, s, "", ""},
		{"lvm.paths", "NVMe", func(f *Facts) { f.Paths.FailedNVMe = []string{"a path is connecting"} }, w, "is connecting", "nvme list-subsys"},

		{"lvm.devices", "scan_lvs", func(f *Facts) { f.LVMConfig.Value["scan_lvs"] = "1" }, w, "LVM on this host scans guest volumes", "scan_lvs = 0"},
		{"lvm.devices", "a guest's VG", func(f *Facts) {
			f.PVs.Value = append(f.PVs.Value, lvm.PV{Name: "/dev/vg_san/vm1", VG: "vg_guest"})
		}, f, "volume group vg_guest inside logical volume /dev/vg_san/vm1 is visible to this host", "devices file"},
		{"lvm.devices", "in a partition", func(f *Facts) {
			f.Devices.Value["part1-x"] = lvm.Device{Name: "vg_san-vm1p1", UUID: "part1-" + id(lv1UUID).DMUUID()}
			f.PVs.Value = append(f.PVs.Value, lvm.PV{Name: "/dev/mapper/vg_san-vm1p1", VG: "vg_guest"})
		}, f, "volume group vg_guest inside logical volume /dev/mapper/vg_san-vm1p1 is visible to this host", ""},
		{"lvm.devices", "by its kernel name, in no VG", func(f *Facts) { f.PVs.Value = append(f.PVs.Value, lvm.PV{Name: "/dev/dm-1"}) }, f, "LVM on this host treats logical volume /dev/dm-1 as a physical volume", ""},
		{"lvm.devices", "unknown", func(f *Facts) { f.PVs.Err = errBroken }, w, "cannot be determined: broken in two lines", ""},
		{"lvm.devices", "devices unknown", func(f *Facts) { f.Devices.Err = errBroken }, w, "cannot be determined: broken in two lines", ""},
		{"lvm.devices", "no LVM", func(f *Facts) { f.LVMConfig.Err, f.Missing = errBroken, []string{"lvmconfig"} }, s, "", ""},

		{"lvm.kill_command", "ours", kill("/usr/bin/virtlvm lease-lost", true), p, "lease-lost", ""},
		{"lvm.kill_command", "does nothing", kill("/bin/true", true), f, "split brain", "lease-lost"},
		{"lvm.kill_command", "drops the locks", kill("/sbin/lvmlockctl --drop", true), f, "split brain", ""},
		{"lvm.kill_command", "unknown", kill("/usr/local/bin/killcmd", true), w, "cannot verify the custom command \"/usr/local/bin/killcmd\"", "to prevent split brain, ensure that it succeeds only after all guests on the volume group have stopped, or set lvmlockctl_kill_command = \"/usr/bin/virtlvm lease-lost\" in lvm.conf, or leave it empty"},
		{"lvm.kill_command", "missing", kill("/usr/local/bin/killcmd", false), w, "/usr/local/bin/killcmd is missing or not executable; the host is reset if it loses its leases", ""},
		{"lvm.kill_command", "no path", kill("killcmd", false), w, "\"killcmd\" is not an absolute path and is ignored", ""},
		{"lvm.kill_command", "no answer", func(f *Facts) { f.LVMConfig.Err = errBroken }, w, "cannot be determined: broken in two lines", ""},

		{"sanlock.daemon", "down", func(f *Facts) { f.Sanlock.Value = lease.Daemon{} }, f, "not running", "enable --now sanlock"},
		{"sanlock.daemon", "no answer", func(f *Facts) { f.Sanlock.Err = errBroken }, f, "broken", ""},
		{"sanlock.daemon", "no helper", func(f *Facts) { f.Sanlock.Value.NoHelper = true }, f, "helper process has died", "drain and reboot"},
		{"sanlock.daemon", "old", func(f *Facts) { f.Sanlock.Value.Version = "3.7.0" }, w, "3.7.0 is older", "upgrade"},

		{"sanlock.watchdog", "switched off", func(f *Facts) { f.Sanlock.Value.UseWatchdog = false }, f, "split brain is possible", "-w 0"},
		{"sanlock.watchdog", "second timeout", func(f *Facts) { f.Watchdog.Value.Devices[0].Timeout = 60 }, f, "120 s", "another watchdog"},
		{"sanlock.watchdog", "shorter leases", func(f *Facts) { f.Sanlock.Value.WatchdogTimeout = 30 }, f, "allows 30 s", "another watchdog"},
		{"sanlock.watchdog", "no wdmd", func(f *Facts) { f.Watchdog.Value.Daemon = 0 }, f, "wdmd is not running", "enable --now wdmd"},
		{"sanlock.watchdog", "no device", func(f *Facts) { f.Watchdog.Value.Devices, f.Watchdog.Value.Open = nil, nil }, f, "no watchdog device found", "softdog"},
		{"sanlock.watchdog", "not armed", func(f *Facts) { f.Watchdog.Value.Open = nil }, f, "no watchdog open", "journalctl -u wdmd"},
		{"sanlock.watchdog", "nothing to guard yet", func(f *Facts) { f.Watchdog.Value.Open, f.Sanlock.Value.Spaces = nil, nil }, s, "no lockspace is started", ""},
		{"sanlock.watchdog", "not known", func(f *Facts) { f.Watchdog.Err = errBroken }, w, "cannot be determined: broken in two lines", ""},
		{"sanlock.watchdog", "no sanlock", func(f *Facts) { f.Sanlock.Value.Running = false }, s, "sanlock is not running", ""},

		{"sanlock.host_name", "not set", func(f *Facts) { f.SanlockConf, f.Sanlock.Value.HostName = nil, "" }, f, "not set", "our_host_name"},
		{"sanlock.host_name", "sanlock made one up", func(f *Facts) {
			f.SanlockConf, f.Sanlock.Value.HostName = nil, "0439a4a8-db56-4933-9183-d8681d7b0746.kvm-a"
		}, f, "not set", "our_host_name"},
		{"sanlock.host_name", "from the command line", func(f *Facts) { f.SanlockConf = nil }, p, "kvm-a", ""},
		{"sanlock.host_name", "no name", func(f *Facts) { f.SanlockConf["our_host_name"] = "-x" }, f, "is not a valid host name", ""},
		{"sanlock.host_name", "not yet used", func(f *Facts) { f.Sanlock.Value.HostName = "old" }, f, "sanlock is running as old, but sanlock.conf specifies kvm-a", "restart sanlock"},
		{"sanlock.host_name", "virtlvmd's is another", func(f *Facts) { f.Host = "kvm-z" }, w, "virtlvmd uses the name kvm-z, but sanlock uses kvm-a", ""},
		{"sanlock.host_name", "no sanlock", func(f *Facts) { f.Sanlock.Value = lease.Daemon{} }, s, "sanlock is not running; the configured name is kvm-a", ""},

		{"sanlock.names", "sanlock's own", func(f *Facts) {
			f.HostTables["vg_san"].Value[2] = lease.Host{Name: "0439a4a8-db56-4933-9183-d8681d7b0746.kvm-b", State: model.HostLive}
		}, w, "host_id 2 has no usable host name in vg_san (\"0439a4a8-db56-4933-9183-d8681d7b0746.kvm-b\")", "our_host_name"},
		{"sanlock.names", "of a dead host", func(f *Facts) { f.HostTables["vg_san"].Value[3] = lease.Host{State: model.HostDead} }, p, "", ""},
		{"sanlock.names", "unreadable", func(f *Facts) { f.HostTables = nil }, s, "no lockspace can be read", ""},

		{"sanlock.renewal", "failed", space(func(s *lease.Space) { s.LastOK, s.LastSuccess = false, 953 }), f, "the last renewal in vg_san failed; the lease was renewed 47s ago and expires after 1m20s", "paths"},
		{"sanlock.renewal", "lost", space(func(s *lease.Space) { s.Lost = true }), f, "sanlock has lost the lockspace of vg_san and is terminating its users", ""},
		{"sanlock.renewal", "killed", func(f *Facts) { f.Lockspaces.Value[0].Killed = true }, f, "access to the leases of vg_san was lost", "--drop vg_san"},
		{"sanlock.renewal", "failed lately", renewals(lease.Renewal{At: 900, Errors: 18}), w, "18 recent renewals in vg_san failed, the last about 1m40s ago", ""},
		{"sanlock.renewal", "slow", renewals(lease.Renewal{At: 900, Read: 5000, Write: 1}), w, "1 of the last 1 renewals in vg_san were slow (up to 5.0 s", ""},
		{"sanlock.renewal", "unreadable", func(f *Facts) { f.Renewals["vg_san"] = Got[[]lease.Renewal]{Err: errBroken} }, w, "broken in two lines", ""},
		{"sanlock.renewal", "nothing to renew", func(f *Facts) { f.Sanlock.Value.Spaces = nil }, s, "no lockspace", ""},
		{"sanlock.renewal", "no sanlock", func(f *Facts) { f.Sanlock.Value.Running = false }, s, "", ""},

		{"sanlock.orphans", "some", func(f *Facts) {
			f.Local.Value.Orphans = []lease.Orphan{{VG: "vg_san", LV: lv1UUID, Mode: model.ModeEX}}
		}, f, "vg_san/vm1 (ex) is locked by a terminated lvmlockd", "check --fix"},
		{"sanlock.orphans", "of an unknown volume", func(f *Facts) { f.Local.Value.Orphans = []lease.Orphan{{VG: "vg_x", LV: "u", Mode: model.ModeSH}} }, f, "vg_x, volume u (sh)", ""},
		{"sanlock.orphans", "unreadable", func(f *Facts) { f.Local.Err = errBroken }, s, "", ""},
		{"sanlock.orphans", "sanlock down", func(f *Facts) { f.Local.Value.SanlockDown = true }, s, "sanlock is not running", ""},
	}
}

func activator(line string) func(*Facts) {
	return func(f *Facts) { f.Activators = []Activator{{"/etc/systemd/system/x.service", line}} }
}

func kill(command string, found bool) func(*Facts) {
	return func(f *Facts) { f.LVMConfig.Value["lvmlockctl_kill_command"], f.KillFound = command, found }
}

func space(change func(*lease.Space)) func(*Facts) {
	return func(f *Facts) {
		s := f.Sanlock.Value.Spaces["vg_san"]
		change(&s)
		f.Sanlock.Value.Spaces["vg_san"] = s
	}
}

func renewals(all ...lease.Renewal) func(*Facts) {
	return func(f *Facts) { f.Renewals["vg_san"] = Got[[]lease.Renewal]{Value: all} }
}

func judge(t *testing.T, f *Facts, id string) Result {
	t.Helper()
	for _, c := range All() {
		if c.ID == id {
			return c.judge(f)
		}
	}
	t.Fatalf("there is no check %s", id)
	return Result{}
}

func TestGoodHostPasses(t *testing.T) {
	for _, r := range Run(good()) {
		want := api.CheckPass
		if r.Group == groupDLM || r.ID == "lvm.queueing" || r.ID == "lvm.rbd" { // it has no dlm, multipath or RBD
			want = api.CheckSkip
		}
		assert.Equal(t, want, r.State, "%s: %s", r.ID, r.Detail)
		assert.Empty(t, r.Fix, r.ID)
		assert.Empty(t, r.Repairs, r.ID)
	}
}

// A host that uses only claims passes without lvmlockd and sanlock.
func TestHostWithoutLocksPasses(t *testing.T) {
	f := good()
	lockless(f)
	f.Guests[0].Disks[0].VG, f.Guests[0].Disks[0].LV = "vg_old", "vm9"
	for _, r := range Run(f) {
		assert.Contains(t, []string{api.CheckPass, api.CheckSkip}, r.State, "%s: %s", r.ID, r.Detail)
		assert.Empty(t, r.Fix, r.ID)
		assert.Empty(t, r.Repairs, r.ID)
	}
}

func TestJudgements(t *testing.T) {
	seen := map[string]map[string]bool{}
	for _, tt := range slices.Concat(rows(), moreRows(), platformRows(), deviceRows(), unfitRows(), listingRows()) {
		t.Run(tt.id+" "+tt.name, func(t *testing.T) {
			f := good()
			tt.spoil(f)
			r := judge(t, f, tt.id)
			assert.Equal(t, tt.state, r.State, r.Detail)
			assert.Contains(t, r.Detail, tt.detail)
			assert.Contains(t, r.Fix, tt.fix)
			assert.NotContains(t, r.Detail+r.Fix, "\n")
			if r.State != api.CheckFail && r.State != api.CheckWarn {
				assert.Empty(t, r.Fix)
			}
			// No check may panic on another check's fault.
			assert.NotPanics(t, func() { Run(f) })
		})
		if seen[tt.id] == nil {
			seen[tt.id] = map[string]bool{}
		}
		seen[tt.id][tt.state] = true
	}
	for _, c := range All() {
		states := seen[c.ID]
		assert.True(t, states[api.CheckFail] || states[api.CheckWarn], "%s has no test of what is wrong", c.ID)
	}
}

// No check may pass if the facts that it needs are unavailable.
func TestNothingKnown(t *testing.T) {
	f := &Facts{Alone: true}
	f.LVMVersion.Err, f.LVMConfig.Err, f.VGs.Err, f.Known.Err, f.PVs.Err, f.Devices.Err, f.Open.Err = errBroken, errBroken, errBroken, errBroken, errBroken, errBroken, errBroken
	f.Local.Err, f.Lockspaces.Err, f.Sanlock.Err, f.Watchdog.Err, f.Units.Err, f.Libvirt.Err = errBroken, errBroken, errBroken, errBroken, errBroken, errBroken
	f.Hook.Err, f.AppArmor.Err, f.Pools.Err, f.Running.Err, f.Peers.Err, f.Damage.Err = errBroken, errBroken, errBroken, errBroken, errBroken, errBroken
	f.Ignored.Err = errBroken
	f.Config, f.Sockets, f.Spaces = errBroken, []Socket{{Bad: "x"}}, []Space{{Err: errBroken}}
	f.Unreadable, f.Spool = []string{"x"}, api.SpoolSummary{Waiting: 1}
	// These checks read files or the engine and found nothing.
	known := map[string]bool{"guests.migration_transport": true, "lvm.tools": true, "virtlvm.break_glass": true}
	for _, r := range Run(f) {
		if !known[r.ID] {
			assert.NotEqual(t, api.CheckPass, r.State, "%s: %s", r.ID, r.Detail)
		}
	}
}

func TestIDsAndTexts(t *testing.T) {
	seen := map[string]bool{}
	for _, c := range All() {
		assert.False(t, seen[c.ID], "%s is there twice", c.ID)
		seen[c.ID] = true
		group, _, ok := strings.Cut(c.ID, ".")
		assert.True(t, ok && strings.EqualFold(group, c.Group), c.ID)
		assert.NotEmpty(t, c.Means, c.ID)
		assert.LessOrEqual(t, len(c.Title), titleWidth, c.ID)
	}
}

// titleWidth is what the command line prints titles in.
const titleWidth = 54

func TestRepairs(t *testing.T) {
	for name, tt := range map[string]struct {
		spoil func(*Facts)
		id    string
		argv  string // "" for none
	}{
		"autoactivation": {func(f *Facts) { f.san().VG.Autoactivation = true }, "lvm.autoactivation:vg_san", "vgchange --setautoactivation n vg_san"},
		// Two hosts running this repair could write the metadata concurrently.
		"autoactivation, claimed":     {func(f *Facts) { claims(f); f.old().VG.Autoactivation = true }, "lvm.autoactivation:vg_old", ""},
		"autoactivation, not started": {func(f *Facts) { f.san().VG.Autoactivation, f.san().Started = true, false }, "lvm.autoactivation:vg_san", ""},
		"lockspace":                   {func(f *Facts) { f.san().Started = false }, "lvm.lockspaces:vg_san", "vgchange --lockstart vg_san"},
		"lockspace, lvmlockd down":    {func(f *Facts) { f.san().Started, f.Local.Value.LockdRunning = false, false }, "lvm.lockspaces:vg_san", ""},
		"lockspace, sanlock down":     {func(f *Facts) { f.san().Started, f.Sanlock.Value.Running = false, false }, "lvm.lockspaces:vg_san", ""},
		"lockspace, stuck":            {func(f *Facts) { f.san().Started, f.san().Stuck = false, true }, "lvm.lockspaces:vg_san", ""},
		"hook":                        {unseen, "libvirt.hook_seen:libvirtd", "systemctl reload libvirtd.service"},
		"left-over device of ours":    {leftoverDevice(0, true), "volumes.leftovers:vg_san-old", "dmsetup remove --uuid " + id(goneID).DMUUID()},
		"left-over device, open":      {leftoverDevice(1, true), "volumes.leftovers:vg_san-old", ""},
		"left-over device, not ours":  {leftoverDevice(0, false), "volumes.leftovers:vg_san-old", ""},
		"nothing":                     {func(*Facts) {}, "lvm.autoactivation:vg_san", ""},
		"another check's":             {func(f *Facts) { f.san().VG.Autoactivation = true }, "lvm.lockspaces:vg_san", ""},
		"garbage":                     {func(f *Facts) { f.san().VG.Autoactivation = true }, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			f := good()
			tt.spoil(f)
			r, ok := find(f, tt.id)
			require.Equal(t, tt.argv != "", ok)
			if !ok {
				return
			}
			assert.Equal(t, tt.argv, strings.Join(r.Cmd.Argv(), " "))
			assert.NoError(t, r.Cmd.Err)
			// What is offered is what would run.
			var offered []api.Repair
			for _, line := range Run(f) {
				offered = append(offered, line.Repairs...)
			}
			assert.Equal(t, []api.Repair{{ID: tt.id, Argv: r.Cmd.Argv()}}, offered)
		})
	}
}

func TestCompare(t *testing.T) {
	line := func(host string, hostID int) api.CheckReport {
		return api.CheckReport{Host: host, HostID: hostID, Results: []api.CheckResult{{ID: "lvm.host_id_unique", State: api.CheckPass}}}
	}
	reports := []api.CheckReport{line("kvm-a", 1), line("kvm-b", 2), line("kvm-c", 1), Silent("kvm-d", errBroken), line("kvm-e", 0), line("kvm-f", 0)}
	Compare(reports)
	assert.Equal(t, api.CheckFail, reports[0].Results[0].State)
	assert.Equal(t, "kvm-a and kvm-c have host_id 1", reports[2].Results[0].Detail)
	assert.Equal(t, api.CheckPass, reports[1].Results[0].State)
	assert.Equal(t, api.CheckPass, reports[4].Results[0].State, "0 is not known")
	assert.Equal(t, api.CheckFail, reports[3].Results[0].State)
	assert.Equal(t, "broken in two lines", reports[3].Results[0].Detail)
}

// docs/reference/check.md is generated from the check definitions.
func TestDocs(t *testing.T) {
	const path = "../../../docs/reference/check.md"
	want := docs()
	if os.Getenv("UPDATE") != "" {
		require.NoError(t, os.WriteFile(path, []byte(want), 0o600))
	}
	have, err := os.ReadFile(path)
	require.NoError(t, err)
	assert.Equal(t, want, string(have), "run UPDATE=1 go test ./internal/service/check")
}

func docs() string {
	var b strings.Builder
	b.WriteString(docsHead)
	group := ""
	for _, c := range All() {
		if c.Group != group {
			group = c.Group
			b.WriteString("\n## " + group + "\n\n| Check and ID | Description | Alarm |\n|---|---|---|\n")
		}
		b.WriteString("| " + c.Title + ", `" + c.ID + "` | " + c.Means + " | " + alarmOf(c.ID) + " |\n")
	}
	return b.String()
}

func alarmOf(id string) string {
	var all []string
	how := coverages()[id]
	if how.repeated {
		all = append(all, map[bool]string{false: "FAIL", true: "FAIL, WARN"}[how.warnings])
	}
	if how.by != nil {
		class, _, _ := strings.Cut(how.by.Key, "/")
		all = append(all, "`"+class+"`")
	}
	return strings.Join(all, ", ")
}

const docsHead = `# Host checks

<!-- Generated from internal/service/check/list.go: make docs -->

` + "`virtlvm check`" + ` verifies the configuration and state of a host, and prints a remedy for each problem.
Scripts should use the IDs, which are stable.

| Result | Meaning |
|---|---|
| PASS | No problem was found. |
| WARN | There is a limitation or risk, or the result cannot be determined. |
| FAIL | The host does not work correctly or is unsafe. The exit code is 9. |
| SKIP | The check does not apply, or depends on a check that failed. |

- ` + "`--cluster`" + ` checks every host. A host that does not respond within 90 seconds fails ` + "`hosts.answers`" + `.
- ` + "`--fix`" + ` offers the safe repairs, and asks before each. It never changes a lock or volume that virtlvm does not own.
- If virtlvmd is not running, root can still run all checks except those that need the daemon's holds.

The last column tells which results raise the [alarm](alarms.md) ` + "`check/HOST/ID` or `cluster/ID`" + `, or which other alarm
covers the condition. The daemon repeats those checks every 10 minutes or sooner.
A check without an entry gives advice, or concerns a fault that the next command reports.
`

func overcommitted(free int64) capacity.Group {
	return capacity.Group{Policy: capacity.Policy{WarnPercent: 80}, Name: "vg_san", Size: 100 * mib, Free: free, Growth: 200 * mib}
}

func metadata(area, free int64) func(*Facts) {
	return func(f *Facts) {
		f.san().VG.MetadataArea, f.san().VG.MetadataFree, f.LVMConfig.Value["io_memory_size"] = area, free, "8192"
	}
}
