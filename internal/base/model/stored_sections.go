package model

// Sections of a guest's record.
var (
	SectionGuest = declare(Document{
		Name: "guest", In: OnRecord, Since: dev921, Version: 1,
		Meaning: "The [registration](records.md#registration): the definition, digests of earlier ones, conflicting edits, digests of " +
			"the state, the firmware of the NVRAM, the run and the restart policy.",
		AtStart: "Refused if it is unreadable, or the definition is outdated",
	})
	SectionPlacement = declare(Document{
		Name: "placement", In: OnRecord, Since: dev1070, Version: 1,
		Meaning: "The `id` of the registration, the keep-apart group (`apart`) and the `delay` in seconds.",
		AtStart: "Guides the choice of a host",
	})
	SectionRules = declare(Document{
		Name: "rules", In: OnRecord, Since: release0_6, Version: 1,
		Meaning: "The `id` of the registration, and the placement rules from `guest set`: `hosts`, `apart` and `together`. The allowed " +
			"hosts and the keep-apart group of a restart policy take precedence.",
		AtStart: "Guides the choice of a host",
	})
	SectionState = declare(Document{
		Name: "state/", In: OnRecord, Since: dev921, Format: "JSON with a compressed tar archive",
		Meaning: "One section for the NVRAM and one for the TPM state, each followed by its name. `nvram-former` is the NVRAM of the " +
			"previous firmware.",
		AtStart: "Installed before QEMU runs",
	})
	SectionSnapshots = declare(Document{
		Name: "snapshots", In: OnRecord, Since: dev921, Format: "JSON; unknown fields are refused",
		Meaning: "The snapshots and their layers, and an unfinished snapshot command.",
	})
	SectionDelegated = declare(Document{
		Name: "delegated", In: OnRecord, Since: release0_6, Version: 1,
		Meaning: "The `keys` of the commands with which delegates have created snapshots, and of their last revert.",
	})
	SectionIntent = declare(Document{
		Name: "intent", In: OnRecord, Since: release0_2, Version: 1,
		Meaning: "While a move or restore switches the guest's disks: the key (`command`), `kind`, `host` and `plan` of the command, " +
			"whether it has `paused` the guest, and the disks to which the guest has `switched`.",
		AtStart: "`guest start` and an automatic restart first complete or undo the command",
	})
	SectionProtection = declare(Document{
		Name: "protection", In: OnRecord, Since: release0_2, Version: 1,
		Meaning: "`delete` is true after `guest set --protect`. Otherwise it is absent.",
	})
	SectionPrevious = declare(Document{
		Name: "previous", In: OnRecord, Since: release0_5, Version: 1,
		Meaning: "For `backup restore --undo`: the definition, state and volumes that the `last` restore has replaced, and those of a " +
			"`pending` one.",
	})
	SectionRenewal = declare(Document{
		Name: "renewal", In: OnRecord, Since: release0_5, Version: 1,
		Meaning: "The `command` that has [replaced a lost record](records.md#renewal) with this one. The cluster's record can have it too.",
	})
	SectionFreezing = declare(Document{
		Name: "freezing", In: OnRecord, Since: release0_3, Version: 1,
		Meaning: "`off` is true after `guest set --freeze=false`. Otherwise it is absent.",
	})
)

// Sections of the cluster's record.
var (
	SectionBackup = declare(Document{
		Name: "backup", In: OnClusterRecord, Since: dev1070, Version: 1,
		Meaning: "The [backup `policies`](records.md#backup-policies) by name, and the `guests` by UUID, with their `excluded` disks and " +
			"the results of their `runs`. Releases before 0.4.0 drop `compress`, `suspect`, `requested`, `latest` and `loss`.",
	})
	SectionBackupAdditions = declare(Document{
		Name: "backup-additions", In: OnClusterRecord, Since: release0_2, Version: 1,
		Meaning: "The `test`, `bandwidth` and `created` of the `policies`; the results of `tests`; and for the `guests`, the last test " +
			"and how excluded disks are identified.",
	})
	SectionBackupCopies = declare(Document{
		Name: "backup-copies", In: OnClusterRecord, Since: release0_3, Version: 1,
		Meaning: "The off-site settings, `resume` and `tags` of the `policies`; the `runs` of uploads; and each guest's `tags`, copied " +
			"from `<tags xmlns=\"urn:virtlvm:tags:1\">` in its definition. A guest needs all tags of a policy if `all_of` repeats them, " +
			"and otherwise any.",
	})
	SectionBackupComparisons = declare(Document{
		Name: "backup-comparisons", In: OnClusterRecord, Since: release0_4, Version: 1,
		Meaning: "When each policy has last `compared` each guest, and the changes that increments have `missed`, by guest and " +
			"directory.",
	})
	SectionBackupRemotes = declare(Document{
		Name: "backup-remotes", In: OnClusterRecord, Since: release0_4, Version: 1,
		Meaning: "For each path of the `remotes`, the accepted `ids` and that of the `cluster`, until `backup remote accept --undo`; and " +
			"the `damage` in off-site copies.",
	})
	SectionAccess = declare(Document{
		Name: "access", In: OnClusterRecord, Since: release0_6, Version: 1,
		Meaning: "The [`grants`](../how-to/manage-guests.md#delegate-guests-to-a-team), " +
			"each with its `group`, `tag`, `role` and `max_snapshots`.",
	})
	SectionShutdown = declare(Document{
		Name: "shutdown", In: OnClusterRecord, Since: dev1070, Version: 1,
		Meaning: "After a [cluster shutdown](../how-to/keep-guests-running.md#stop-and-start-the-whole-cluster), " +
			"the `guests` by UUID, each with its `name`, `host`, `time` and latest `starts`, " +
			"and whether `cluster start` has marked it as `wanted`.",
		AtStart: "`cluster start` starts these guests",
	})
	SectionFailover = declare(Document{
		Name: "failover", In: OnClusterRecord, Since: release0_3, Version: 1,
		Meaning: "The switch for [network failover](records.md#failover), and the hosts that are giving up guests.",
	})
)
