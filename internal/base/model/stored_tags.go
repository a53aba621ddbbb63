package model

// A new tag needs a design decision that says why no existing one serves. UUID is that of a guest.

// Tags that describe the content of a volume.
var (
	TagShared = declareTag(Tag{
		Name: "virtlvm.shared", On: OnVolume, Since: dev595,
		Meaning: "A template or cluster disk, which several hosts may hold shared. Frozen layers and records have it too, so that " +
			"earlier releases leave them alone.",
		AtStart: "Refused as a disk that one guest writes",
	})
	TagTemplate = declareTag(Tag{
		Name: "virtlvm.template=", Value: "1:SERIES:NUMBER:NAME", On: OnVolume, Since: release0_7,
		Meaning: "An image of the [template](images.md#names-of-templates) `NAME` in this VG. New guests get the complete one with the " +
			"highest `NUMBER`. `SERIES` is the LV UUID of the first image.",
	})
	TagFormerTemplate = declareTag(Tag{
		Name: "virtlvm.former-template", On: OnVolume, Since: release0_7,
		Meaning: "A later image has taken the name of this template, which is a leftover once nothing refers to it. Ignored without " +
			"`virtlvm.shared`.",
	})
	TagFormat = declareTag(Tag{
		Name: "virtlvm.format=", Value: "FORMAT", On: OnVolume, Since: dev595,
		Meaning: "The format of the image, `raw` or `qcow2`. It is never probed, because a guest controls the content.",
	})
	TagBacking = declareTag(Tag{
		Name: "virtlvm.backing=", Value: "LV_UUID", On: OnVolume, Since: dev595,
		Meaning: "The backing volume of a qcow2 image.",
	})
	TagLUKS = declareTag(Tag{
		Name: "virtlvm.luks=", Value: "SECRET", On: OnVolume, Since: dev921,
		Meaning: "The UUID of the libvirt secret, or `unknown`, for an encrypted volume that no definition may describe, such as a copy " +
			"or a detached disk.",
	})
	TagThin = declareTag(Tag{
		Name: "virtlvm.thin", On: OnVolume, Since: dev921,
		Meaning: "A [thin volume](../how-to/manage-volumes.md#thin-volumes): a qcow2 image on an LV that grows with it. " +
			"It is unrelated to LVM's thin pools.",
	})
	TagSize = declareTag(Tag{
		Name: "virtlvm.size=", Value: "BYTES", On: OnVolume, Since: dev921,
		Meaning: "The virtual size of a thin volume, for capacity planning. The header of the image is authoritative.",
	})
	TagExposed = declareTag(Tag{
		Name: "virtlvm.exposed=", Value: "TIME", On: OnVolume, Since: release0_6,
		Meaning: "`virtlvm run` or `volume activate` last gave write access to this image of a backed-up disk at `TIME`, in Unix " +
			"nanoseconds. A backup whose parent has seen another value [compares](../reference/backups.md#comparisons) the disk.",
	})
	TagMemory = declareTag(Tag{
		Name: "virtlvm.memory=", Value: "MARK", On: OnVolume, Since: release0_4,
		Meaning: "Which [saved memory](images.md#stamps-and-marks) may resume on the volume.",
		AtStart: "Any other saved memory is refused",
	})
)

// Tags that connect a volume with a guest.
var (
	TagDisk = declareTag(Tag{
		Name: "virtlvm-disk=", Value: "1:ID:OWNER:LABEL", On: OnVolume, Since: release0_4, Inherited: true,
		Meaning: "The [identity of the disk](../reference/storage.md#disk-identities) " +
			"that the volume stores. It lacks the prefix `virtlvm.`, so that earlier releases pass it on.",
	})
	TagGuest = declareTag(Tag{
		Name: "virtlvm.guest=", Value: "UUID", On: OnVolume, Since: release0_3, Inherited: true,
		Meaning: "A disk that has left that guest's definition, or a medium that was copied for it. `guest delete` finds them by it.",
	})
	TagMedium = declareTag(Tag{
		Name: "virtlvm.medium", On: OnVolume, Since: dev1070, Inherited: true,
		Meaning: "An installation medium that was copied for one guest, and is deleted with its last user.",
	})
	TagExcluded = declareTag(Tag{
		Name: "virtlvm.excluded=", Value: "UUID", On: OnVolume, Since: release0_2, Inherited: true,
		Meaning: "The backups of that guest leave out the disk that is based on the volume.",
	})
	TagDetached = declareTag(Tag{
		Name: "virtlvm.detached=", Value: "UUID", On: OnVolume, Since: release0_2,
		Meaning: "A disk that was detached from that running guest, but not from its definition. `guest delete` keeps it.",
	})
	TagStarted = declareTag(Tag{
		Name: "virtlvm.started=", Value: "1:UUID:TIME:HOST", On: OnVolume, Since: release0_6, Inherited: true,
		Meaning: "`HOST` has started that unregistered guest, which has NVRAM or TPM state, while another host did not answer.",
		AtStart: "Refused while only `HOST` can have the newest state, and does not answer",
	})
	TagLayer = declareTag(Tag{
		Name: "virtlvm.layer=", Value: "UUID", On: OnVolume, Since: dev921,
		Meaning: "The snapshots of that guest refer to the volume, which can also be a current top layer.",
	})
	TagLeftover = declareTag(Tag{
		Name: "virtlvm.leftover=", Value: "UUID", On: OnVolume, Since: release0_2,
		Meaning: "A move, restore or snapshot command of that guest has left the volume. While it is superseded or incomplete, `guest " +
			"delete` deletes it.",
	})
	TagReplaced = declareTag(Tag{
		Name: "virtlvm.replaced=", Value: "UUID", On: OnVolume, Since: dev1070,
		Meaning: "A restore of that guest has replaced the volume. While it is superseded, `guest delete` deletes it.",
	})
	TagRestored = declareTag(Tag{
		Name: "virtlvm.restored=", Value: "BACKUP/TIME", On: OnVolume, Since: release0_4,
		Meaning: "A restore has created the volume from that backup, at `TIME` in Unix nanoseconds, in place of the guest's volumes.",
	})
	TagRecovered = declareTag(Tag{
		Name: "virtlvm.recovered=", Value: "BACKUP/TIME", On: OnVolume, Since: release0_4,
		Meaning: "A restore has created the volume from that backup, for a guest that had no volumes.",
	})
)

// Tags that say where the newest data of a disk is.
var (
	TagSuperseded = declareTag(Tag{
		Name: "virtlvm.superseded", On: OnVolume, Since: dev595,
		Meaning: "A move, commit or restore has replaced the volume. It can be copied, exported, attached read-only and deleted, but not " +
			"resized or moved.",
		AtStart: RefusesUnlessReadOnly,
	})
	TagFrozen = declareTag(Tag{
		Name: "virtlvm.frozen", On: OnVolume, Since: dev921,
		Meaning: "A former top layer. A snapshot has put another layer above it.",
		AtStart: RefusesWrites,
	})
	TagModified = declareTag(Tag{
		Name: "virtlvm.modified", On: OnVolume, Since: dev921,
		Meaning: "A block job outside virtlvm, such as `virsh blockcommit`, has written to this layer, which invalidates the snapshots " +
			"that contain it.",
	})
	TagSwitching = declareTag(Tag{
		Name: "virtlvm.switching=", Value: "1:UUID:KIND:FROM:TO", On: OnVolume, Since: release0_4,
		Meaning: "That guest [may have left](../reference/devices.md#new-images) " +
			"the image `FROM`, or this volume if it is empty, for `TO`. `KIND` is " +
			"`overlay` for a snapshot onto a blank volume, and otherwise `any`.",
		AtStart: "Refused if the guest would write `FROM`",
	})
	TagOutdated = declareTag(Tag{
		Name: "virtlvm.outdated=", Value: "1:UUID:DISK:IMAGE", On: OnVolume, Since: release0_4,
		Meaning: "That disk of the guest has left the image, or it was not chosen. `guest resolve` overrides it. Beyond 16 such tags, a " +
			"volume keeps only those of backing images.",
		AtStart: "Refused if the disk would write `IMAGE`",
	})
	TagLink = declareTag(Tag{
		Name: "virtlvm.link=", Value: "1:BINDING:FLAGS:DEPTH:FORMAT:LV_UUID:PATH", On: OnVolume, Since: release0_4,
		Meaning: "The backing image that a top layer needs until a [block pull](images.md#interrupted-block-pulls) is flushed. Ignored " +
			"on a copy, a template or an outdated layer, and once `virtlvm.backing` has changed.",
		AtStart: "A header that is ahead of the data is repaired, and such a definition is refused",
	})
	TagLowerLink = declareTag(Tag{
		Name: "virtlvm.lower-link=", Value: "1:BINDING:FLAGS:DEPTH:FORMAT:LV_UUID:PATH:OVERLAY", On: OnVolume, Since: release0_4,
		Meaning: "The image that the backing image `OVERLAY` needs below it until a commit is flushed.",
		AtStart: "As for `virtlvm.link`",
	})
)

// Tags of a command that is at work or was interrupted. KEY is its unique key.
var (
	TagCommand = declareTag(Tag{
		Name: "virtlvm.command=", Value: "KEY", On: OnVolume, Since: dev595,
		Meaning: "That command has created the volume.",
	})
	TagIncomplete = declareTag(Tag{
		Name: "virtlvm.incomplete=", Value: "KEY", On: OnVolume, Since: dev595,
		Meaning: "That command is still writing the volume, or has failed. It may remove the volume if it has also created it.",
		AtStart: RefusesAnyUse,
	})
	TagNaming = declareTag(Tag{
		Name: "virtlvm.naming=", Value: "HASH", On: OnVolume, Since: release0_7,
		Meaning: "The command that has created the volume [claims the name](records.md#names) of a new guest. `HASH` is the first 32 " +
			"hexadecimal digits of the name's SHA-256. Ignored unless the volume is locked, and has that command's `virtlvm.incomplete`.",
	})
	TagErased = declareTag(Tag{
		Name: "virtlvm.erased=", Value: "KEY:BYTES", On: OnVolume, Since: dev595,
		Meaning: "That command has zeroed the first `BYTES`. Ignored unless its `virtlvm.incomplete` is the only one.",
	})
	TagExtending = declareTag(Tag{
		Name: "virtlvm.extending=", Value: "KEY", On: OnVolume, Since: release0_2,
		Meaning: "Only the space that this command adds is incomplete.",
	})
	TagExtendedFrom = declareTag(Tag{
		Name: "virtlvm.extended-from=", Value: "KEY:BYTES", On: OnVolume, Since: release0_6,
		Meaning: "The size before that command added space, to which a recovery returns. Ignored without its `virtlvm.extending`.",
	})
	TagDeleting = declareTag(Tag{
		Name: "virtlvm.deleting=", Value: "UUID:KEY", On: OnVolume, Since: dev1070,
		Meaning: "That command is deleting the volume together with that guest. On a disk, it is ignored without the matching " +
			"`virtlvm.incomplete`.",
	})
	TagPivot = declareTag(Tag{
		Name: "virtlvm.pivot=", Value: "KEY", On: OnVolume, Since: dev595,
		Meaning: "The destination of a move, from before the pivot (offline, before the source is superseded) until the move is " +
			"complete. Without it, the source of an incomplete move is certainly current.",
	})
	TagDevice = declareTag(Tag{
		Name: "virtlvm.device=", Value: "1:STATE:UUID", On: OnVolume, Since: release0_5,
		Meaning: "The destination of a move from a [block device](../how-to/change-storage.md#move-files-and-block-devices), which " +
			"cannot be marked itself. `STATE` is `withdrawn` while the device is current, and then `superseded`.",
		AtStart: "That guest is refused",
	})
	TagLeaving = declareTag(Tag{
		Name: "virtlvm.leaving=", Value: "1:KEY:FROM:TO", On: OnVolume, Since: release0_4,
		Meaning: "A superseded disk that an undecided [migration with volumes](../reference/migration.md#if-a-host-fails) " +
			"is copying between these hosts. It cannot be deleted.",
		AtStart: RefusesUnlessReadOnly,
	})
	TagArriving = declareTag(Tag{
		Name: "virtlvm.arriving=", Value: "KEY", On: OnVolume, Since: release0_4,
		Meaning: "The incomplete copy in such a migration, once it is ready for the guest.",
	})
	TagCopyOf = declareTag(Tag{
		Name: "virtlvm.copy-of=", Value: "LV_UUID", On: OnVolume, Since: dev1070,
		Meaning: "The volume takes the place of that one. It has no meaning once the original is gone.",
	})
	TagCompacting = declareTag(Tag{
		Name: "virtlvm.compacting", On: OnVolume, Since: dev921,
		Meaning: "`volume compact` is replacing the image. Repeating it recovers the data.",
		AtStart: RefusesAnyUse,
	})
	TagCompacts = declareTag(Tag{
		Name: "virtlvm.compacts=", Value: "LV", On: OnVolume, Since: dev921,
		Meaning: "The scratch volume for the compaction of that LV.",
	})
	TagRestoring = declareTag(Tag{
		Name: "virtlvm.restoring", On: OnVolume, Since: dev1070,
		Meaning: "An overlay that reads from [a backup](../how-to/restore-backups.md) or from the source of an import, until that has " +
			"been copied into it.",
	})
	TagRestoringRate = declareTag(Tag{
		Name: "virtlvm.restoring-rate=", Value: "RATE", On: OnVolume, Since: release0_2,
		Meaning: "The limit of that copy, in MiB/s.",
	})
	TagRestoringBackup = declareTag(Tag{
		Name: "virtlvm.restoring-backup=", Value: "ID", On: OnVolume, Since: release0_6,
		Meaning: "The backup that is being restored, if the overlay has the newest images of its chain and so names an earlier one.",
	})
	TagSource = declareTag(Tag{
		Name: "virtlvm.source=", Value: "1:BYTES:TIME:PATH", On: OnVolume, Since: release0_6,
		Meaning: "A file from which the disk is [imported while its guest runs](../how-to/import-export.md#start-at-once), with its " +
			"size and its modification time in Unix nanoseconds. It is no longer needed without `virtlvm.restoring`.",
		AtStart: "Refused while a needed file is missing or differs",
	})
	TagSourceChanged = declareTag(Tag{
		Name: "virtlvm.source-changed", On: OnVolume, Since: release0_6,
		Meaning: "Such a file has changed while a guest or the copy was reading it. Ignored without `virtlvm.restoring`.",
		AtStart: "Refused while the import is unfinished",
	})
	TagScratch = declareTag(Tag{
		Name: "virtlvm.scratch", On: OnVolume, Since: release0_2,
		Meaning: "It serves a running backup or backup test, and is worthless once the command that has created it no longer holds it. " +
			"The daemons then remove it.",
	})
	TagReferenced = declareTag(Tag{
		Name: "virtlvm.referenced", On: OnVolume, Since: release0_2,
		Meaning: "Set for a moment to change the sequence number of the VG, which [interrupts a " +
			"deletion](decisions/commands.md#71-removal-without-activation).",
	})
)

// Tags of the volume with a guest's record.
var (
	TagRecord = declareTag(Tag{
		Name: "virtlvm.record=", Value: "UUID", On: OnRecord, Since: dev921,
		Meaning: "The volume contains the [record](../reference/records.md) of that guest.",
		AtStart: RefusesAnyUse,
	})
	TagRegistered = declareTag(Tag{
		Name: "virtlvm.registered", On: OnRecord, Since: dev921,
		Meaning: "The guest is registered. It is set last and removed first.",
		AtStart: "The record is locked with the disks",
	})
	TagRenewed = declareTag(Tag{
		Name: "virtlvm.renewed=", Value: "TIME", On: OnRecord, Since: release0_5,
		Meaning: "The record has [replaced a lost one](records.md#renewal), at `TIME` in Unix nanoseconds.",
		AtStart: "A record of the same guest with an earlier time, or with none, is ignored",
	})
	TagEdited = declareTag(Tag{
		Name: "virtlvm.edited=", Value: "HOST", On: OnRecord, Since: dev921,
		Meaning: "That host has an edit of the definition that it could neither store nor hand to the guest's host.",
		AtStart: "Refused while that host does not respond, except for an automatic restart",
	})
	TagOverruled = declareTag(Tag{
		Name: "virtlvm.overruled=", Value: "HOST", On: OnRecord, Since: release0_2,
		Meaning: "Another host has finished a command of that host, or taken over its run. That host sets its own definition aside, " +
			"unless it is an edit of the stored one with the same disks.",
		AtStart: "That definition does not count as an edit",
	})
	TagStopped = declareTag(Tag{
		Name: "virtlvm.stopped=", Value: "RUN", On: OnRecord, Since: dev921,
		Meaning: "That run was stopped on purpose on a host that could not lock the record. A host on which the guest still runs opens a " +
			"new run.",
		AtStart: "No automatic restart",
	})
	TagDeleted = declareTag(Tag{
		Name: "virtlvm.deleted=", Value: "HOST", On: OnRecord, Since: dev1070,
		Meaning: "A [notice](records.md#notices) that the guest was deleted while that host was unavailable.",
		AtStart: "Refused on that host",
	})
	TagRenamed = declareTag(Tag{
		Name: "virtlvm.renamed=", Value: "HOST", On: OnRecord, Since: dev1070,
		Meaning: "A notice that the guest has an outdated name on that host.",
	})
)

// Tags of a VG.
var (
	TagEvacuating = declareTag(Tag{
		Name: "virtlvm.evacuating", On: OnVG, Since: dev1070,
		Meaning: "The VG takes no new volumes.",
	})
	TagAllHosts = declareTag(Tag{
		Name: "virtlvm.all-hosts", On: OnVG, Since: dev1070,
		Meaning: "Every host should have the VG, so one that was down during `vg create` joins it.",
	})
	TagRemovedHost = declareTag(Tag{
		Name: "virtlvm.removed-host=", Value: "HOST:GENERATION", On: OnVG, Since: release0_2,
		Meaning: "That host was [removed](../how-to/upgrade.md#remove-a-host) " +
			"in that generation of sanlock, although the lockspace still lists it.",
	})
	TagResumed = declareTag(Tag{
		Name: "virtlvm.resumed=", Value: "SOURCE/GRANT", On: OnVG, Since: release0_4,
		Meaning: "The destination of that migration [has taken over](gate.md#the-announcement), and could not tell the " +
			"source. The source removes it.",
		AtStart: "The source of the migration never resumes",
	})
)
