package alarm

// Remedies that refusals and checks share with the alarms.
const (
	SpaceRemedy    = "see what can be freed with 'virtlvm vg space {vg}', or add a LUN with 'virtlvm vg extend {vg} DEVICE'"
	MetadataRemedy = "delete volumes or snapshots, or see 'Enlarge the metadata area' in /usr/share/doc/virtlvm/how-to/change-storage.md"
	VolumesRemedy  = "move guests to another volume group; see 'Add a volume group' in /usr/share/doc/virtlvm/how-to/change-storage.md"
)

// The remedies for a VG that has vanished. A host that sees none cannot name it.
const (
	pathsRemedy    = "check the paths to the SAN, and run 'virtlvm check'; if they work, "
	vanishedRemedy = pathsRemedy + "run 'virtlvm vg recover {vg}'"
	noVGRemedy     = pathsRemedy + "see 'Overwritten metadata' in /usr/share/doc/virtlvm/how-to/recover-from-a-disaster.md"
)

// Alarms about the shared storage.
var (
	Unlisted = declare(Type{
		Key: "storage/{host}", Cause: "vgs-unlisted", Severity: critical, Reboot: true,
		Title: "{host} cannot list the volume groups",
	})
	Unusable = declare(Type{
		Key: "storage/{host}", Cause: "vg-unusable", Severity: critical, Reboot: true,
		Title: "{host} cannot use volume group {vg}",
	})
	Stuck = declare(Type{
		Key: "storage/{host}", Cause: "vg-stuck", Severity: critical, Reboot: true,
		Title: "volume group {vg} does not respond", Remedy: "check the paths to the SAN",
	})
	NoVG = declare(Type{
		Key: "storage/{host}", Cause: "no-vg", Severity: critical, Kind: "storage", Reboot: true,
		Title: "{host} sees no shared volume group", Remedy: noVGRemedy,
	})
	VGLost = declare(Type{
		Key: "storage/{host}", Cause: "vg-lost", Severity: critical, Kind: "storage", Reboot: true,
		Title: "{host} no longer sees volume group {vg}", Remedy: vanishedRemedy,
	})
	RenewalFailed = declare(Type{
		Key: "storage/{host}", Cause: "renewal-failed", Severity: critical, Kind: "storage", Reboot: true,
		Title: "{host} cannot renew its leases in volume group {vg}", Remedy: vanishedRemedy,
	})
	Lockspaces = declare(Type{
		Key: "storage/{host}", Cause: "lockspaces-unreadable", Severity: critical, Kind: "storage", Reboot: true,
		Title: "{host} cannot read the lockspaces", Remedy: "check the paths to the SAN, and run 'virtlvm check'",
	})
	PathFailed = declare(Type{
		Key: "path/{host}", Cause: "path-failed", Severity: warning, Kind: "storage", Shared: true, Reboot: true,
		Title:  "a path from {host} to {name} of volume group {vg} is down or missing",
		Remedy: "restore it, or restart virtlvmd if it was removed on purpose; see 'multipath -ll' or 'nvme list-subsys'",
	})
	LUN = declare(Type{
		Key: "problem/{host}/LUNs", Cause: "lun-unusable", Severity: critical, Reboot: true,
		Title: "{host} cannot use LUN {name} of volume group {vg}, so guests may fail to start and thin volumes to grow",
	})
	DiskFailed = declare(Type{
		Key: "problem/{host}/disk-of-{guest}", Cause: "disk-failed", Severity: critical,
		Title:  "volume {volume} of HA guest {guest} has failed on {host}, but the guest stays there",
		Remedy: "restore the LUN on this host, or let another host run the guest",
	})
	LUNSlow = declare(Type{
		Key: "problem/{host}/slow-LUNs", Cause: "lun-slow", Severity: warning, Follows: true, Reboot: true,
		Title: "LUN {name} of volume group {vg} is slow on {host}", Remedy: "check the paths to the SAN, and the load of the array",
	})
	Frozen = declare(Type{
		Key: "frozen/{vg}", Cause: "pv-flagged", Severity: critical, Shared: true,
		Title: "LVM treats a LUN of volume group {vg} as missing although it is visible, so no volume can grow, and guests on it cannot start",
	})
	VGLocked = declare(Type{
		Key: "vg-lock/{vg}", Cause: "vg-locked", Severity: critical, Shared: true,
		Title:  "{name} on {peer} holds the lock of volume group {vg}",
		Remedy: "answer its question or interrupt it with Ctrl-C; if it hangs, check that host's paths to the SAN",
	})
	GlobalLocked = declare(Type{
		Key: "global-lock/{peer}", Cause: "global-locked", Severity: warning, Shared: true,
		Title:  "{name} on {peer} holds LVM's global lock",
		Remedy: "answer its question or interrupt it with Ctrl-C; if it hangs, check that host's paths to the SAN",
	})
	UnknownVG = declare(Type{
		Key: "problem/{host}", Cause: "vg-unknown", Severity: critical, Reboot: true,
		Title: "volume group {vg} is named in virtlvm.toml but was not found on {host}",
		Remedy: "correct or remove the name, or check the storage paths and the devices file or filter in lvm.conf; " +
			"if no host sees it, run 'virtlvm vg recover {vg}'",
	})
	ManualMove = declare(Type{
		Key: "problem/{host}/pvmove", Cause: "pvmove", Severity: critical,
		Title: "pvmove is moving {volume}", Remedy: "run 'pvmove --abort' on the source device, and use 'virtlvm vg reduce {vg} DEVICE'",
	})
	SpaceLow = declare(Type{
		Key: "space/{vg}", Cause: "space-low", Severity: warning, Shared: true,
		Title: "volume group {vg} is low on space", Remedy: SpaceRemedy,
	})
	SpaceFull = declare(Type{
		Key: "space/{vg}", Cause: "space-full", Severity: critical, Shared: true,
		Title: "volume group {vg} is full", Remedy: SpaceRemedy,
	})
	MetadataLow = declare(Type{
		Key: "metadata/{vg}", Cause: "metadata-low", Severity: warning, Shared: true,
		Title: "the LVM metadata area of volume group {vg} is low on space", Remedy: MetadataRemedy,
	})
	MetadataFull = declare(Type{
		Key: "metadata/{vg}", Cause: "metadata-full", Severity: critical, Shared: true,
		Title: "the LVM metadata area of volume group {vg} is nearly full", Remedy: MetadataRemedy,
	})
	ManyVolumes = declare(Type{
		Key: "volumes/{vg}", Cause: "many-volumes", Severity: warning, Shared: true,
		Title: "volume group {vg} has too many volumes", Remedy: VolumesRemedy,
	})
	Records = declare(Type{
		Key: "problem/{host}/records-of-{vg}", Cause: "records-unreadable", Severity: critical, Follows: true, Reboot: true,
		Title: "cannot list the registered guests of volume group {vg}",
	})
)
