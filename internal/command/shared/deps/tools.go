package deps

import (
	"context"

	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/access"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/cluster/ha"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/cluster/profile"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/silence"
	"virtlvm/internal/command/shared/backupstore"
	"virtlvm/internal/command/shared/copies"
	"virtlvm/internal/command/shared/guestcheck"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/command/shared/intents"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/scratchlv"
	"virtlvm/internal/command/shared/sharedvg"
	"virtlvm/internal/command/shared/userfiles"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/libvirt/prereq"
	"virtlvm/internal/libvirt/running"
)

// The constructors of the tools. Each builds its tool from the present fields, because a simulation wraps them.

// Local finds guests on this host. A plan uses it only after Lookup has accepted this host's copy.
func (d Deps) Local() lookup.Host {
	return lookup.Host{
		Name: d.Host, Guests: d.Guests, Definitions: d.Definitions, Dir: d.Dirs.Definitions, Resolver: d.Resolver,
		Runs:           running.RunsIn(d.Dirs.State),
		Shortcuts:      d.Shortcuts,
		BackupGivesWay: d.backupGivesWay,
		Tagged:         func(tag string) []model.Volume { return d.Engine.CachedTagged(tag) },
	}
}

// Lookup finds guests in the cluster.
func (d Deps) Lookup() lookup.Lookup {
	return lookup.Lookup{Host: d.Local(), Cluster: d.Engine, Locks: d.Locks, Peers: d.Peers, Registry: d.Registry}
}

// Records returns the store of guest records on the shared storage.
func (d Deps) Records() record.Store { return record.Store{Engine: d.Engine, Root: d.Resolver.Root} }

// Policies returns the store of the backup policies.
func (d Deps) Policies() policy.Store { return policy.Store{Records: d.Records(), Engine: d.Engine} }

// Placement evaluates this host for guests.
func (d Deps) Placement() placement.Local {
	return placement.Local{
		Name: d.Host, Hypervisor: d.Virt, Mark: placement.MarkIn(d.Dirs.State), DefinitionDir: d.Dirs.Definitions,
		Uplinks: d.Uplinks, GoingDown: d.GoingDown, Parsed: d.Parsed, Batches: d.Batches, Unready: d.Unready, Unable: d.Unable,
		LUNs: d.LUNWatch, Tagged: d.Engine.CachedTagged, Scanned: d.Scanned, Files: d.Files, Inventory: d.Engine.Inventory,
		Observe: func() (running.Snapshot, error) { return d.Guests.Observe() }, MemoryOvercommit: d.MemoryOvercommit, Now: d.Now,
		Host: prereq.Host{HostName: d.Host, Resolver: d.Resolver, Libvirt: d.Virt, Engine: d.Engine, Definitions: d.Definitions},
	}
}

// Editor changes the definitions of guests on all hosts.
func (d Deps) Editor() definition.Editor {
	return definition.Editor{
		Local:    definition.Local{Libvirt: d.Virt, Dir: d.Dirs.Definitions, Turns: d.Turns},
		Lookup:   d.Lookup(),
		Engine:   d.Engine,
		Records:  d.Records(),
		Registry: d.Registry,
		States:   func() definition.States { return d.Registry.States() },
		Libvirt:  d.Virt,
		QEMUs:    QEMUsOf(d),
		VolumeOf: d.GuestDisks().VolumeOf,
		RecordVG: d.SharedVGs().RecordVG,
	}
}

// QEMUsOf returns the survey of the hosts' releases of QEMU.
func QEMUsOf(d Deps) placement.QEMUSurvey {
	return placement.QEMUSurvey{Local: d.Placement(), Peers: d.Peers, Cluster: d.Engine, Now: d.Now}
}

// SurveyorOf asks the hosts for a forecast.
func SurveyorOf(d Deps) ha.Surveyor {
	return func(ctx context.Context, hosts []string, guests ...placement.Guest) placement.Survey {
		return d.Placement().Survey(ctx, d.Peers, hosts, guests...)
	}
}

// SilenceOf returns what decides whether a command can do without a host that does not answer.
func SilenceOf(d Deps) silence.Judge {
	return silence.Judge{
		Local: d.Local(), Engine: d.Engine, Registry: d.Registry, Locks: d.Locks, Records: d.Records, Profiles: profile.In(d.Dirs.State),
	}
}

// GuardOf returns what decides on the requests of delegates.
func GuardOf(d Deps) access.Guard { return access.Guard{Records: d.Records(), Lookup: d.Lookup()} }

// RecentBackupDirs are the directories of this host's manual backups.
func (d Deps) RecentBackupDirs() backupdir.Recent {
	return backupdir.Recent(model.FileBackupDirs.Path(d.Dirs.State))
}

// Locking determines who holds a volume.
func (d Deps) Locking() managedlv.Locking {
	return managedlv.Locking{Host: d.Host, Engine: d.Engine, Locks: d.Locks}
}

// Identities reads and sets which disk a volume is.
func (d Deps) Identities() managedlv.Identities { return managedlv.Identities{Engine: d.Engine} }

// Zeroer zeroes volumes on this host.
func (d Deps) Zeroer() managedlv.Zeroer {
	return managedlv.Zeroer{Jobs: d.Jobs, Images: d.Images, Resolver: d.Resolver}
}

// SharedVGs returns the shared volume groups of this host.
func (d Deps) SharedVGs() sharedvg.Groups {
	return sharedvg.Groups{Host: d.Host, Engine: d.Engine, Lockspaces: d.Lockspaces, LUNs: d.LUNs, Peers: d.Peers}
}

// GuestDisks relates the disks of guests to managed volumes.
func (d Deps) GuestDisks() guestdisk.Finder {
	return guestdisk.Finder{Host: d.Host, Engine: d.Engine, Resolver: d.Resolver, Local: d.Local}
}

// DiskSecrets chooses the secrets of new disks.
func (d Deps) DiskSecrets() guestdisk.Secrets { return guestdisk.Secrets{Host: d.Host, Virt: d.Virt} }

// Declarations updates the definitions that have a volume as a disk.
func (d Deps) Declarations() guestdisk.Declarations {
	return guestdisk.Declarations{Engine: d.Engine, Virt: d.Virt, Registry: d.Registry, Local: d.Local, Editor: d.Editor}
}

// PausedGuests makes it possible to work on the disks of a paused guest.
func (d Deps) PausedGuests() guestdisk.Paused {
	return guestdisk.Paused{Host: d.Host, Engine: d.Engine, Virt: d.Virt, Guests: d.Guests, Local: d.Local, Resolver: d.Resolver}
}

// DepthsOf finds out whether all hosts can run a long backing chain.
func DepthsOf(d Deps) guestdisk.Depths {
	return guestdisk.Depths{Host: d.Host, Cluster: d.Engine, Peers: d.Peers, Virt: d.Virt}
}

// Absences finds the guests of hosts that are down or were removed.
func (d Deps) Absences() guestcheck.Absences {
	return guestcheck.Absences{StateDir: d.Dirs.State, Engine: d.Engine, Registry: d.Registry}
}

// GuestNames keeps simultaneous commands from giving two guests the same name.
func (d Deps) GuestNames() guestcheck.Names {
	return guestcheck.Names{
		Host: d.Host, Engine: d.Engine, Peers: d.Peers, Profiles: profile.In(d.Dirs.State),
		Turn: d.NamingTurn, Records: d.Records(), OpenVGs: d.SharedVGs().OpenVGs,
	}
}

// Restarts determines whether other hosts could restart the HA guests.
func (d Deps) Restarts() guestcheck.Restarts {
	return guestcheck.Restarts{Registry: d.Registry, Survey: SurveyorOf(d)}
}

// Intents returns those of this host.
func (d Deps) Intents() intents.Store {
	return intents.Store{Records: d.Records(), Local: d.Local(), Engine: d.Engine, Registry: d.Registry, VolumeOf: d.GuestDisks().VolumeOf}
}

// UserFiles checks paths on this host.
func (d Deps) UserFiles() userfiles.Checker {
	return userfiles.Checker{
		Host: d.Host, Files: d.Files, FileDirs: d.FileDirs, Resolver: d.Resolver, Policies: d.Policies,
		RecentBackupDirs: d.RecentBackupDirs(),
	}
}

// Admission checks the backing chains of images on this host.
func (d Deps) Admission() userfiles.Admission {
	return userfiles.Admission{Files: d.UserFiles(), Engine: d.Engine}
}

// BackupRoots finds backups on this host.
func (d Deps) BackupRoots() userfiles.BackupRoots {
	return userfiles.BackupRoots{Checker: d.UserFiles(), Lookup: d.Lookup()}
}

// Remotes opens them on this host.
func (d Deps) Remotes() backupstore.Remotes {
	return backupstore.Remotes{Files: d.Files, State: d.Dirs.State}
}

// BackupStore changes and checks the directories and remotes of the policies.
func (d Deps) BackupStore() backupstore.Store {
	return backupstore.Store{
		Policies: d.Policies(), Remotes: d.Remotes(), Dirs: backupstore.PolicyDirsIn(d.Dirs.State), Engine: d.Engine,
		OpenVGs: d.SharedVGs().OpenVGs,
	}
}

// AheadOfBackups returns the dependencies for the plan of a type with Type.Preempts. They show each guest without the job of a
// backup that gives way.
func AheadOfBackups(ctx context.Context, d Deps) Deps {
	ahead := d
	ahead.backupGivesWay = func(uuid string) bool { return d.Commands().GivesWay(ctx, uuid) }
	return ahead
}

// Sizer computes sizes on this host.
func (d Deps) Sizer() copyplan.Sizer {
	return copyplan.Sizer{Engine: d.Engine, Virt: d.Virt, Images: d.Images, Files: d.Files, Resolver: d.Resolver}
}

// Sources opens images on this host.
func (d Deps) Sources() copies.Sources {
	return copies.Sources{Engine: d.Engine, Sizer: d.Sizer(), Files: d.Files, Resolver: d.Resolver, Host: d.Host}
}

// Destinations prepares volumes on this host.
func (d Deps) Destinations() copies.Destinations {
	return copies.Destinations{
		Engine: d.Engine, Images: d.Images, Zeroer: d.Zeroer(), Sizer: d.Sizer(), Resolver: d.Resolver, Files: d.Files,
		Holds: d.Locking().Holds, ZeroFirst: d.ZeroFirst,
	}
}

// Scratch manages the temporary volumes of commands on this host.
func (d Deps) Scratch() scratchlv.Volumes {
	return scratchlv.Volumes{Engine: d.Engine, ZeroFirst: d.ZeroFirst, Sizer: d.Sizer(), Zeroer: d.Zeroer()}
}
