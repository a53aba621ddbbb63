package config

import "time"

// Section is a table of the file. Its texts are Markdown, from which make docs generates the default file,
// virtlvm.toml(5) and the reference.
type Section struct {
	Name, Text string
	Keys       []Key
}

// Key declares a key.
type Key struct {
	Name    string
	Default string // in TOML
	rule
	Text string // the default file shows only the first line
}

func key(name, value string, r rule, text string) Key { return Key{name, value, r, text} }

// Sections declares all keys.
var Sections = []Section{
	{"scope", "", []Key{
		key("volume_groups", "[]", vgList(func(c *Config) *[]string { return &c.Scope.VolumeGroups }, vgName),
			"Volume groups to manage. If empty, all that have lock type sanlock or dlm, or `unsafe_claims`."),
		key("exclude", "[]", vgList(func(c *Config) *[]string { return &c.Scope.Exclude }, vgName), "Volume groups that are never managed."),
	}},
	{"hook", "", []Key{
		key("deadline", `"60s"`, duration(func(c *Config) *time.Duration { return &c.Hook.Deadline }, time.Second, 10*time.Minute),
			"How long a hook call waits without progress. On expiry, a start is refused and a stop is spooled to disk.\nFor starts and "+
				"incoming migrations, it restarts whenever the queue of the volume group advances."),
		key("max_wait", `"10m"`, duration(func(c *Config) *time.Duration { return &c.Hook.MaxWait }, time.Second, time.Hour),
			"Total limit for a hook call in an advancing queue. It never shortens `deadline`."),
	}},
	{"lvm", "", []Key{
		key("timeout", `"40s"`, duration(func(c *Config) *time.Duration { return &c.LVM.Timeout }, time.Second, 10*time.Minute),
			"Timeout of one LVM command.\nThe command then receives SIGTERM. Until it exits, starts that need its volume group fail "+
				"immediately. Other volume groups are not affected."),
		key("lockstart_retry", `"5s"`,
			duration(func(c *Config) *time.Duration { return &c.LVM.LockstartRetry }, 100*time.Millisecond, 10*time.Minute),
			"Delay between attempts to start a lockspace after boot."),
		key("listing", `"direct"`, choice(func(c *Config) *bool { return &c.LVM.ListWithLVS }, "direct", "lvs"),
			"How the daemon learns the volumes of a volume group that has changed.\n`direct` reads LVM's metadata from the LUNs, "+
				"and runs `lvs` only for what it does not understand. `lvs` runs that program after each change, which is slower."),
	}},
	{"boot", "", []Key{
		key("wait", `"4m"`, duration(func(c *Config) *time.Duration { return &c.Boot.Wait }, 0, 10*time.Minute),
			"How long a guest start waits for storage, lockspaces and peers during boot, in addition to `hook.deadline`.\nThe default "+
				"exceeds the 162 seconds for which sanlock delays a host without `our_host_name` after a power failure."),
	}},
	{"reconcile", "", []Key{
		key("interval", `"60s"`, duration(func(c *Config) *time.Duration { return &c.Reconcile.Interval }, 100*time.Millisecond, time.Hour),
			"Interval between periodic checks of guests, locks and devices."),
	}},
	{"locks", "", []Key{
		key("release", `"deactivate"`, choice(func(c *Config) *bool { return &c.Locks.Retain }, "deactivate", "retain"),
			"What happens to exclusive volumes when their guest stops: `\"deactivate\"`, or `\"retain\"` to keep them active and locked for a "+
				"faster restart.\nA retained volume that is not open is released when a guest on another host needs it, by `virtlvm lock "+
				"transfer` or by `virtlvm volume deactivate`. A change applies to guests that stop afterwards."),
	}},
	{"journal", "", []Key{
		key("keep", `"30d"`, duration(func(c *Config) *time.Duration { return &c.Journal.Keep }, time.Hour, 3650*24*time.Hour),
			"Retention period for finished commands and hook calls."),
		key("keep_audit", `"365d"`, duration(func(c *Config) *time.Duration { return &c.Journal.KeepAudit }, 24*time.Hour, 3650*24*time.Hour),
			"Retention period for the log, which includes the audit log."),
	}},
	{"log", "", []Key{
		key("level", `"info"`, rule{set: setLevel}, "`\"debug\"`, `\"info\"`, `\"warn\"` or `\"error\"`."),
	}},
	{"peers", "SSH connections to other hosts. See OTHER HOSTS in virtlvmd(8).", []Key{
		key("discover", "true", boolean(func(c *Config) *bool { return &c.Peers.Discover }),
			"Use the live hosts in the lockspaces as peers, at `ssh://root@NAME`. NAME is the host's `our_host_name` in sanlock.conf."),
		key("hosts", "{}", rule{set: setHosts},
			"Peer addresses, which override discovery, such as `{ kvm-b = \"ssh://root@10.0.0.2:22\" }`. Each key must be the exact name "+
				"that the host uses for itself.\nThe scheme, user and port are optional, and a libvirt URI is also accepted. Quote a key that "+
				"contains dots. `unix://PATH` is available for tests."),
		key("ssh_dir", `"/etc/virtlvm/ssh"`, text(func(c *Config) *string { return &c.Peers.SSHDir }, plainPath),
			"Directory that contains `id_ed25519` and `known_hosts`.\nIf that key is missing or rejected, root's keys are tried. The "+
				"known hosts of root and of the system are also trusted."),
		key("connect_timeout", `"5s"`,
			duration(func(c *Config) *time.Duration { return &c.Peers.ConnectTimeout }, 100*time.Millisecond, time.Minute),
			"SSH connection timeout. The remote daemon must respond within twice this time."),
		key("call_timeout", `"15s"`, duration(func(c *Config) *time.Duration { return &c.Peers.CallTimeout }, 100*time.Millisecond, 10*time.Minute),
			"Timeout of a request to another host."),
		key("parallel", "64", number(func(c *Config) *int { return &c.Peers.Parallel }, 1, 256),
			"Maximum number of hosts queried concurrently."),
		key("fence_status", `""`, text(func(c *Config) *string { return &c.Peers.FenceStatus }, absoluteOrEmpty),
			"Optional program that checks an unreachable `unsafe_claims` member. It receives the host name and must exit with 0 only if "+
				"the host is certainly powered off or disconnected from the storage, and otherwise with 1.\nAfter any other exit status, or "+
				"after 10 seconds, the host is assumed to be running. The manual alternative is `virtlvm host fenced`."),
	}},
	{"vg.NAME", "A volume group [without lvmlockd](../how-to/manage-locks.md#use-a-volume-group-without-lvmlockd) is managed only if it has " +
		"such a section. Prefer converting it with `vgchange --lock-type sanlock`.", []Key{
		key("unsafe_claims", "false", rule{},
			"The members query each other before they activate a volume. LVM enforces nothing, so there is no protection against a host "+
				"without virtlvm or a manual `lvchange -ay`.\nActivation is refused if another member claims the volume, has it active, is "+
				"activating it or is unreachable. A powered-off member blocks guest starts on all others until `virtlvm host fenced` or "+
				"`peers.fence_status` confirms its state. Only linear and striped volumes are supported, and virtlvm does not create, resize, "+
				"tag or remove them."),
		key("members", "[]", rule{},
			"The exact names of all hosts that can access the volume group, including this one. Guests cannot start unless all members "+
				"have the same list.\nMembers whose names resolve need no entry in `peers.hosts`. Remove a member only when it has no active "+
				"volume in the volume group."),
	}},
	{"migration", "", []Key{
		key("leftover", `"isolate"`, choice(func(c *Config) *bool { return &c.Migration.Isolate }, "report", "isolate"),
			"What happens to the [stale source](../explanation/how-it-works.md#stale-sources) "+
				"of a migration: `\"isolate\"` it from its volumes and keep it paused, or only `\"report\"` it.\n"+
				"Such a domain remains if virsh is killed or loses its connection at the end of "+
				"the migration, and the volumes stay shared until you run `virsh destroy` on the source. Isolation begins when the "+
				"destination has confirmed the takeover, and ends with the domain. It uses `dmsetup wipe_table` on the volumes that the guest "+
				"does not share."),
		key("max_downtime", `"2s"`, duration(func(c *Config) *time.Duration { return &c.Migration.MaxDowntime }, time.Millisecond, MaxDowntime),
			"Longest pause that a busy guest is given to complete its migration."),
		key("network", `""`, rule{set: setNetwork},
			"[Subnet](../how-to/migrate-guests.md#tune-migrations) for the memory and disks of migrating guests, such as 192.0.2.0/24."),
		key("connections", "0", number(func(c *Config) *int { return &c.Migration.Connections }, 0, 64),
			"Number of parallel connections for the memory of one guest. 0 selects 4 with TLS, and 1 without.\nTLS uses at least 2. "+
				"QEMU before 9.0 always gets 1."),
		key("tls", "true", boolean(func(c *Config) *bool { return &c.Migration.TLS }),
			"[Encrypt](../how-to/migrate-guests.md#encrypt-migrations) the migrations that leave this host."),
		key("shutdown_deadline", `"5m"`,
			duration(func(c *Config) *time.Duration { return &c.Migration.ShutdownDeadline }, 10*time.Second, 20*time.Minute),
			"How long a host that shuts down migrates its guests, if virtlvm-shutdown.service is active."),
	}},
	{"volumes", "", []Key{
		key("zero_on_delete", "[]", vgList(func(c *Config) *[]string { return &c.Volumes.ZeroOnDelete }, vgNameOrAll),
			"Volume groups in which virtlvm zeroes the space that it frees: deleted volumes and guests, snapshot layers, scratch volumes, "+
				"failed copies, and what a compaction returns. `[\"*\"]` selects all.\nIf zeroing fails, the volume is not removed."),
		key("snapshot_dirs", `["/srv", "/mnt", "/media", "/var/backups"]`,
			list(func(c *Config) *[]string { return &c.Volumes.SnapshotDirs }, absolute),
			"[Directories](../explanation/security.md#allowed-paths) under which users other than root may read and create image files, "+
				"in addition to libvirt's directory pools, as far as their own permissions allow. The files belong to root, so never "+
				"list a directory with programs or configuration.\nSymbolic links are resolved first."),
	}},
	{"thin", "", []Key{
		key("min_step", `"512M"`, rule{setStep, "4M to 64G"},
			"Unused space of a new thin volume, and its minimum [extension](../explanation/how-it-works.md#thin-volumes). "+
				"Scaled down for small disks and for volume groups with little free space."),
		key("reserve_percent", "5", number(func(c *Config) *int64 { return &c.Thin.ReservePercent }, 0, 100),
			"[Share](../how-to/manage-volumes.md#monitor-capacity) of a volume group that new volumes may not take. It never exceeds "+
				"what its thin volumes can still grow by."),
		key("warn_percent", "80", number(func(c *Config) *int64 { return &c.Thin.WarnPercent }, 0, 100),
			"Allocated share of an overcommitted volume group at which virtlvm warns. 0 disables the early warning."),
	}},
	{"alarms", "", []Key{
		key("snapshot_age", `"14d"`, duration(func(c *Config) *time.Duration { return &c.Alarms.SnapshotAge }, 0, 3650*24*time.Hour),
			"Age from which a snapshot raises a warning; `\"0s\"` for never."),
	}},
	{"metrics", "[Metrics](metrics.md) are always available at `/metrics` on the API sockets.", []Key{
		key("textfile", `""`, text(func(c *Config) *string { return &c.Metrics.Textfile }, promFile),
			"Optional file for the node_exporter textfile collector, replaced every 15 seconds, such as "+
				"`\"/var/lib/prometheus/node-exporter/virtlvm.prom\"`.\nThe name must end with `.prom`, and the directory must exist."),
	}},
	{"paths", "For tests and non-standard installations. Paths must be absolute. These settings do not affect the hook or virtlvm(8).", []Key{
		key("state_dir", `"/var/lib/virtlvm"`, text(func(c *Config) *string { return &c.Paths.StateDir }, absolute), "Database and spool."),
		key("run_dir", `"/run/virtlvm"`, text(func(c *Config) *string { return &c.Paths.RunDir }, absolute), "Sockets and hook settings."),
		key("libvirt_run", `"/run/libvirt/qemu"`, text(func(c *Config) *string { return &c.Paths.LibvirtRun }, absolute),
			"libvirt status files."),
		key("definitions", `"/etc/libvirt/qemu"`, text(func(c *Config) *string { return &c.Paths.Definitions }, absolute),
			"libvirt guest definitions.\nAn incomplete volume is removed only if no definition refers to it."),
		key("managed_save", `"/var/lib/libvirt/qemu/save"`, text(func(c *Config) *string { return &c.Paths.ManagedSave }, absolute),
			"libvirt managed save images.\nThe volumes of a saved guest cannot be erased or removed."),
		key("pool_dirs", `["/run/libvirt/storage", "/etc/libvirt/storage"]`,
			list(func(c *Config) *[]string { return &c.Paths.PoolDirs }, absolute), "libvirt storage pool definitions."),
		key("proc", `"/proc"`, text(func(c *Config) *string { return &c.Paths.Proc }, absolute), "Mount point of procfs."),
		key("sys", `"/sys"`, text(func(c *Config) *string { return &c.Paths.Sys }, absolute), "Mount point of sysfs."),
		key("dev", `"/dev"`, text(func(c *Config) *string { return &c.Paths.Dev }, absolute), "Device nodes."),
		key("root", `""`, text(func(c *Config) *string { return &c.Paths.Root }, absoluteOrEmpty), "Prefix for all guest disk paths."),
		key("tools", "[]", list(func(c *Config) *[]string { return &c.Paths.Tools }, absolute),
			"Search path for lvm, lvmlockctl, sanlock and qemu-img. If empty, /usr/sbin, /usr/bin, /sbin and /bin."),
		key("break_glass", `"/etc/virtlvm/break-glass"`, text(func(c *Config) *string { return &c.Paths.BreakGlass }, absolute),
			"File that the daemon checks for break-glass mode. See BREAK GLASS in virtlvmd(8)."),
		key("socket_group", `"virtlvm"`, text(func(c *Config) *string { return &c.Paths.SocketGroup }, groupName),
			"Group that may use the read-write socket. If empty, only root may.\nThis applies only if the daemon creates the sockets; "+
				"otherwise the systemd socket units define the group."),
	}},
}
