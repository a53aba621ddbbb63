package check

// Groups, in the order in which they are printed.
const (
	groupLVM     = "LVM"
	groupSanlock = "sanlock"
	groupDLM     = "dlm"
	groupLibvirt = "libvirt"
	groupGuests  = "guests"
	groupVolumes = "volumes"
	groupHosts   = "hosts"
	groupVirtlvm = "virtlvm"
)

// All lists the checks in output order. docs/reference/check.md is generated from it.
func All() []Check {
	return []Check{
		{
			"lvm.tools", groupLVM, "required programs",
			"Locking needs LVM, lvmlockd, sanlock and dmsetup. Backing chains need qemu-img and prlimit. Migration needs ssh.",
			checkTools,
		}, {
			"lvm.version", groupLVM, "LVM version",
			"virtlvm parses the messages of LVM 2.03.16 to 2.03.40. FAIL: older than 2.03.12. WARN: otherwise outside that range. " +
				"PASS lists the limitations of the " +
				"installed version.",
			checkLVMVersion,
		}, {
			"lvm.use_lvmlockd", groupLVM, "use_lvmlockd in lvm.conf",
			"LVM acquires cluster locks only with `global/use_lvmlockd = 1`.",
			checkUseLvmlockd,
		}, {
			"lvm.host_id", groupLVM, "host_id in lvmlocal.conf",
			"sanlock identifies a host by `local/host_id`, from 1 to 2000. WARN: a lockspace was started with a different ID.",
			withSanlock(checkHostID),
		}, {
			"lvm.host_id_unique", groupLVM, "host_id uniqueness",
			"Each lockspace must record this host's name under its ID. If two hosts share an ID, only the first can acquire locks. " +
				"`--cluster` also compares the hosts' settings.",
			checkHostIDUnique,
		}, {
			"lvm.lvmlockd", groupLVM, "lvmlockd service",
			"lvmlockd acquires locks for LVM commands.",
			checkLvmlockd,
		}, {
			"lvm.managed", groupLVM, "managed volume groups",
			"The shared volume groups in the configured scope. FAIL: one is unreadable or has a stuck LVM command. WARN: there " +
				"are none, one uses an unsupported lock manager, or one named in virtlvm.toml is missing.",
			checkManaged,
		}, {
			"lvm.unshared", groupLVM, "guests on unshared storage",
			"A guest in a volume group without lvmlockd can run on two hosts. This is safe only on local disks.",
			checkUnshared,
		}, {
			"lvm.claims", groupLVM, "unsafe_claims members",
			"FAIL: this host is not a member, or a member is unreachable or has a different list, so guests cannot start. WARN: a " +
				"member is fenced, or the volume group is missing or now uses lvmlockd. If all volume groups use claims, missing " +
				"lvmlockd prerequisites are skipped.",
			checkClaims,
		}, {
			"lvm.lockspaces", groupLVM, "lockspaces",
			"Guests cannot start until this host has joined the lockspace. The distribution's lvmlocks.service is known to fail at boot.",
			withVGs(checkLockspaces),
		}, {
			"lvm.global_lock", groupLVM, "global lock",
			"Exactly one sanlock volume group must contain LVM's global lock. With two, hosts may use different ones. With none, " +
				"or if its storage has failed, volume groups cannot be created, extended or removed.",
			checkGlobalLock,
		}, {
			"lvm.autoactivation", groupLVM, "autoactivation",
			"Must be disabled. Otherwise a booting host can activate every unlocked volume exclusively and block guests on other hosts.",
			withVGs(checkAutoactivation),
		}, {
			"lvm.missing_flag", groupLVM, "returned LUNs",
			"If an LVM command changes a volume group on a host that misses one of its LUNs, all hosts treat that LUN as missing afterwards.",
			withVGs(checkFlagged),
		}, {
			"lvm.activators", groupLVM, "activation scripts",
			"`vgchange -ay` in a unit, crontab or rc.local under /etc activates all volumes, even with autoactivation disabled.",
			withVGs(checkActivators),
		}, {
			"lvm.lease_area", groupLVM, "lease area capacity",
			"Each volume has a lease in the hidden volume lvmlock. LVM extends it if the volume group has free space and " +
				"`sanlock_lv_extend` is not 0.",
			withVGs(checkLeaseArea),
		}, {
			"lvm.capacity", groupLVM, "free space for thin volumes",
			"WARN if thin volumes can outgrow a volume group that has reached `thin.warn_percent` or its reserve, and FAIL if " +
				"it is full. A guest pauses when its volume cannot grow.",
			checkCapacity,
		}, {
			"lvm.metadata", groupLVM, "free metadata space",
			"WARN if the metadata area of a volume group is 70% full, or the metadata exceeds half of LVM's `io_memory_size`. FAIL at " +
				"90%, from which new volumes are refused. No volume can grow once the area is full.",
			checkMetadata,
		}, {
			"lvm.listing", groupLVM, "direct reading of metadata",
			"virtlvmd reads the metadata of volume groups from their LUNs, and must find what `lvs` and `vgs` report. WARN: it has " +
				"not, so it runs `lvs` for every listing until it restarts.",
			withDaemon(withVGs(checkListing)),
		}, {
			"lvm.volumes", groupLVM, "number of volumes",
			"WARN if a volume group has more than 2,000 volumes. LVM rewrites all of their metadata for each change.",
			checkVolumeCount,
		}, {
			"lvm.devices", groupLVM, "nested volume groups",
			"If the host's LVM detects a volume group inside a guest disk, it keeps the volume open and can modify guest data.",
			checkDevices,
		}, {
			"lvm.paths", groupLVM, "storage paths",
			"FAIL: this host does not see a physical volume of a managed volume group, or LVM bypasses multipath. WARN: a " +
				"physical volume on iSCSI or Fibre Channel has a failed path or only one.",
			withVGs(checkPaths),
		}, {
			"lvm.sizes", groupLVM, "sizes of LUNs",
			"A host that has missed the growth of a LUN cannot use the volumes beyond its old end.",
			withVGs(checkLUNSizes),
		}, {
			"lvm.queueing", groupLVM, "multipath queueing",
			"When all paths fail, multipath, NVMe or RBD should queue I/O for as long as sanlock waits, which is " +
				"8 x `io_timeout`. FAIL: it queues indefinitely, or until a shortened watchdog fires. WARN: it queues longer, or for " +
				"less than half of that.",
			checkQueueing,
		}, {
			"lvm.drivers", groupLVM, "block device drivers",
			"LVM ignores the devices of a driver that it does not know, such as `scini` of Dell PowerFlex. FAIL: one of them belongs " +
				"to a managed volume group. PASS names the other ignored drivers.",
			checkDrivers,
		}, {
			"lvm.drbd", groupLVM, "volume groups on DRBD",
			"No physical volume may be on a DRBD device or its backing device. If the replication is interrupted, each host has its " +
				"own copy of the leases, and can run the same guests.",
			withVGs(checkDRBD),
		}, {
			"lvm.rbd", groupLVM, "Ceph RBD features",
			"An RBD image must not have the feature `exclusive-lock`. The hosts would pass that lock around to write, and Ceph " +
				"blocklists one that answers late.",
			withVGs(checkRBD),
		}, {
			"lvm.kill_command", groupLVM, "lease-loss command",
			"When leases are lost, lvmlockctl runs `lvmlockctl_kill_command` and drops the locks if it succeeds, so it must stop " +
				"the guests. An empty value is safe: the watchdog resets the host.",
			withSanlock(checkKillCommand),
		}, {
			"sanlock.daemon", groupSanlock, "sanlock service",
			"sanlock maintains the leases on disk. FAIL: it is not running, or has lost its helper process, which an attempt to " +
				"restart the service kills. WARN: older than 3.8, the oldest tested version.",
			withSanlock(checkSanlock),
		}, {
			"sanlock.watchdog", groupSanlock, "watchdog",
			"sanlock must use wdmd, and wdmd must have a watchdog open that fires in time. Otherwise a host can keep writing " +
				"after another has acquired its leases (split brain). softdog is accepted but cannot reset a hung kernel.",
			withSanlock(checkWatchdog),
		}, {
			"sanlock.timeouts", groupSanlock, "timeouts of the hosts",
			"sanlock frees a failed host's leases after this host's `watchdog_fire_timeout`, so it must be the same everywhere. virtlvm " +
				"waits for the longer one, but LVM's own commands do not. WARN: this host's is not the default, and another's is unknown; " +
				"or `io_timeout` differs. It also states the recovery time, and the outage of the storage that the hosts survive.",
			withSanlock(checkTimeouts),
		}, {
			"sanlock.host_name", groupSanlock, "our_host_name in sanlock.conf",
			"Other hosts identify and reach this host by this name. Without it, sanlock generates a name at each start, and after " +
				"a power failure guests wait almost three minutes for the old leases to expire.",
			withSanlock(checkHostName),
		}, {
			"sanlock.names", groupSanlock, "names of other hosts",
			"The other live hosts in the lockspaces also need `our_host_name`.",
			checkNames,
		}, {
			"sanlock.renewal", groupSanlock, "lease renewal",
			"FAIL: access to the leases was lost, or the last renewal failed. WARN: renewals in the last hour failed or took more " +
				"than half of `io_timeout`.",
			checkRenewal,
		}, {
			"sanlock.abandoned", groupSanlock, "abandoned lockspaces",
			"sanlock leaves a lockspace whose storage has failed. If this host had no lock there, lvmlockd still lists it.",
			withSanlock(checkAbandoned),
		}, {
			"sanlock.orphans", groupSanlock, "orphaned locks",
			"The leases of a terminated lvmlockd still protect their volumes but their guests cannot migrate.",
			checkOrphans,
		}, {
			"dlm.fencing", groupDLM, "fencing",
			"dlm_controld must be running, and must wait until a failed host is fenced before it frees that host's locks.",
			checkDLMFencing,
		}, {
			"dlm.names", groupDLM, "corosync node names",
			"Hosts identify and reach each other by these names, so each must equal the name that virtlvm uses on that host.",
			checkDLMNames,
		}, {
			"libvirt.daemon", groupLibvirt, "libvirt service",
			"libvirtd or virtqemud calls the hook.",
			checkLibvirt,
		}, {
			"libvirt.hook", groupLibvirt, "hook installation",
			"/etc/libvirt/hooks/qemu (or qemu.d/50-virtlvm, if another hook exists) must be executable, and writable only by root. " +
				"libvirt ignores a hook that is not executable.",
			checkHook,
		}, {
			"libvirt.hook_current", groupLibvirt, "hook version",
			"The hook must be identical to the packaged one. SKIP: virtlvm was not installed from a package.",
			checkHookCurrent,
		}, {
			"libvirt.hook_seen", groupLibvirt, "hook detection",
			"libvirt detects its first hook only on start or reload. PASS: it has called the hook, or started or reloaded since " +
				"the installation. FAIL: it started a guest without the hook.",
			checkHookSeen,
		}, {
			"libvirt.gate", groupLibvirt, "gate",
			"libvirt must ask the gate before it resumes a guest or opens a writable image. WARN: the gate is off, libvirt has another " +
				"lock driver or needs a restart, or qemu-lockd.conf hides images. FAIL: the driver is missing, or the gate does not answer.",
			checkGate,
		}, {
			"libvirt.qemu", groupLibvirt, "QEMU version",
			"Names the known faults of the installed QEMU. WARN: it is 10.0 or later, and can corrupt a disk that has ordinary settings.",
			checkQEMU,
		}, {
			"libvirt.confinement", groupLibvirt, "AppArmor and SELinux",
			"If the policy denies the hook, no guest can start. Passes once the running libvirt has called the hook.",
			checkConfinement,
		}, {
			"libvirt.pools", groupLibvirt, "logical storage pools",
			"Starting a logical pool locks every idle volume until virtlvmd releases it. WARN: the pool autostarts, or its volume " +
				"group has no lock manager. FAIL: both.",
			checkPools,
		}, {
			"guests.definitions", groupGuests, "guest definitions",
			"The definitions in /etc/libvirt/qemu and libvirt's status files must be readable. The other checks ignore unreadable guests.",
			checkDefinitions,
		}, {
			"guests.migratable", groupGuests, "live migration support",
			"LVM can share only linear and striped volumes between hosts, excluding snapshots and their origins.",
			withVGs(checkMigratable),
		}, {
			"guests.cache", groupGuests, "disk cache modes",
			"FAIL: `unsafe`, which ignores flushes. WARN: `writeback`, `writethrough` or unset; live migration then relies on QEMU " +
				"dropping the host's page cache.",
			withVGs(checkCache),
		}, {
			"guests.chains", groupGuests, "length of backing chains",
			"WARN: a disk has more than 20 images. libvirt 10.8 to 11.10, as in Debian 13, can fail to start, migrate or back up its guest.",
			withVGs(checkChains),
		}, {
			"guests.disk_speed", groupGuests, "disk settings",
			"A large qcow2 disk needs a larger metadata cache than QEMU's default. The disks of registered guests are also checked for " +
				"native I/O, discard and an I/O thread.",
			withVGs(checkTuning),
		}, {
			"guests.discards", groupGuests, "discard settings",
			"WARN: a guest, its definition or a libvirt snapshot has a discard setting with which the QEMU of a host can corrupt " +
				"data. Only running registered guests raise the alarm.",
			withDaemon(checkDiscards),
		}, {
			"guests.boot_keys", groupGuests, "Secure Boot certificates",
			"WARN: a guest has Microsoft's certificates of 2011 without those of 2023, so it does not boot a recently signed system.",
			withDaemon(checkBootKeys),
		}, {
			"guests.migration_transport", groupGuests, "migration network and TLS",
			"The host needs an address in `migration.network` and certificates that the other hosts accept. WARN: they expire " +
				"within a month or cannot be updated, or QEMU accepts any source. Migrations in clear text warn without an alarm.",
			checkTransport,
		}, {
			"guests.twice", groupGuests, "volumes with several writers",
			"Two writable disks refer to one volume, by any path. FAIL: in one guest, which cannot start. WARN: in two guests, of " +
				"which only one can run.",
			withVGs(checkTwice),
		}, {
			"guests.block_jobs", groupGuests, "block jobs on shared volumes",
			"A block commit writes to a backing volume with a shared lock, which another host may be using.",
			checkBlockJobs,
		}, {
			"guests.disks_agree", groupGuests, "definitions on other hosts",
			"WARN: the hosts that define an unregistered guest give it different disks, so its data depends on where it starts. See " +
				"[The current state of a guest](../explanation/how-it-works.md#the-current-state-of-a-guest).",
			withDaemon(checkDiffering),
		}, {
			"guests.registered", groupGuests, "registered guests",
			"WARN: a host cannot restart guests because it has no watchdog, or " +
				"the survivors of a host failure lack the memory, volume groups, networks or secrets for its guests.",
			checkRegistered,
		}, {
			"guests.hardware", groupGuests, "guests tied to hosts",
			"WARN: a host lacks the CPU features, machine type, firmware or host devices of a guest, or a guest takes its host's CPU " +
				"and the hosts' CPUs differ. The result names the common CPU model.",
			checkTies,
		}, {
			"volumes.dm_without_lock", groupVolumes, "active volumes without a lock",
			"Another host can write to the volume at the same time.",
			checkDMWithoutLock,
		}, {
			"volumes.lock_without_dm", groupVolumes, "locks on inactive volumes",
			"An unused lock blocks other hosts.",
			checkLockWithoutDM,
		}, {
			"volumes.strangers", groupVolumes, "unmanaged active volumes",
			"Volumes activated manually, at boot or by a storage pool while virtlvmd was stopped block guests on other hosts. " +
				"virtlvm does not deactivate them.",
			withDaemon(checkUnowned),
		}, {
			"volumes.leftovers", groupVolumes, "stale devices",
			"The device of a removed volume maps blocks that may now belong to another volume. FAIL: the device is open.",
			withVGs(checkLeftovers),
		}, {
			"volumes.pending", groupVolumes, "pending lock changes",
			"A volume has not yet reached the required mode.",
			withDaemon(checkPending),
		}, {
			"volumes.stuck", groupVolumes, "stuck LVM commands",
			"Guests in that volume group cannot start until the command exits.",
			withDaemon(checkStuck),
		}, {
			"hosts.reach", groupHosts, "peer connections",
			"Live migration needs non-interactive SSH access and release 0.6.0 or later. With `--cluster`, remote hosts test " +
				"only their connection to the requesting host.",
			checkPeers,
		}, {
			portsID, groupHosts, "migration ports",
			"With `--cluster`, each host connects to the lowest and the highest free migration port of this one, by the name or address " +
				"that a migration would use.",
			checkPorts,
		}, {
			"virtlvm.daemon", groupVirtlvm, "virtlvmd service",
			"No guest can start without virtlvmd.",
			checkDaemon,
		}, {
			"virtlvm.problems", groupVirtlvm, "reported problems",
			"The problems that `virtlvm status` lists. FAIL: a running guest is unprotected.",
			withDaemon(checkProblems),
		}, {
			"virtlvm.boot", groupVirtlvm, "services at boot",
			"virtlvmd, lvmlockd, sanlock and wdmd must be enabled, and libvirt must start after virtlvmd.",
			checkBoot,
		}, {
			"virtlvm.shutdown", groupVirtlvm, "migration at shutdown",
			"WARN: a reboot of this host stops its guests, because virtlvm-shutdown.service is not enabled and active. " +
				"Mask the unit if you want that.",
			checkShutdown,
		}, {
			"virtlvm.sockets", groupVirtlvm, "API sockets",
			"virtlvm.sock (0660), virtlvm-ro.sock (0666) and peer.sock (0600) in /run/virtlvm must respond.",
			checkSockets,
		}, {
			"virtlvm.break_glass", groupVirtlvm, "break-glass mode",
			"Guests start unprotected while the break-glass file exists.",
			checkBreakGlass,
		}, {
			"virtlvm.config", groupVirtlvm, "configuration",
			"virtlvmd cannot start if /etc/virtlvm/virtlvm.toml is invalid. The file on disk is checked.",
			checkConfig,
		}, {
			"virtlvm.settings", groupVirtlvm, "settings of the cluster",
			"WARN: a [setting](configuration.md#settings-of-the-cluster) differs between the hosts or from the cluster's, or is unreadable.",
			withDaemon(checkSettings),
		}, {
			"virtlvm.database", groupVirtlvm, "journal database",
			"The database must be writable and pass `PRAGMA quick_check`. The check does not delay hook calls.",
			checkDatabase,
		}, {
			"virtlvm.space", groupVirtlvm, "free disk space",
			"FAIL below 32 MiB, WARN below 128 MiB, in the file systems of /var/lib/virtlvm and /run/virtlvm.",
			checkSpace,
		}, {
			"virtlvm.aio", groupVirtlvm, "asynchronous I/O limit",
			"A guest with native I/O reserves up to 2,048 of the `fs.aio-max-nr` events. Beyond the limit, guests fail to start or " +
				"lose speed, and LVM and sanlock use blocking I/O. WARN: fewer than 50 more guests fit. FAIL: none does.",
			checkAIO,
		}, {
			"virtlvm.spool", groupVirtlvm, "spooled hook events",
			"Events that the hook could not deliver to virtlvmd.",
			checkSpool,
		},
	}
}
