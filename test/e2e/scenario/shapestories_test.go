//go:build e2e

package scenario

import (
	"fmt"
	"maps"
	"regexp"
	"slices"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/e2e/cluster"
	"virtlvm/test/shapes"
)

// story is a sequence of commands that build on each other. Each ends with the deletion of its guest.
type story struct {
	name  string
	steps []matrixStep
}

type matrixStep struct {
	kind string
	args func(*shapeGuest) any
	then func(*shapeGuest, api.Command) // updates the model after a success
	// concerns matches the settings that it may change, and local those that it changes only on the guest's host.
	// See shapes.Settings.Changes.
	concerns, local string
	offline         bool // it must refuse a running guest, and is then repeated on the stopped one
	essential       bool // the rest of the story depends on it
	onHome          bool // it is submitted on the guest's host, which is the source if several define a stopped guest
	quiet           bool // it touches neither the disks nor the guest's process
}

// Groups of settings.
const (
	// bookkeeping may always change: virtlvm's metadata, chains, which libvirt also reads from the images, the profile
	// that libvirt records when it creates a TPM, and the discard settings that are unsafe with the hosts' QEMU.
	bookkeeping = `[-+]metadata |.metadata/(virtlvm|registration)|.devices/disk\[\w+]/backingStore|[-+]devices/tpm/backend/profile|` +
		`-devices/disk\[\w+]/driver/@discard`
	sources     = `.devices/disk\[\w+]/(source( |/@|/seclabel)|@type)`
	formats     = `~devices/disk\[\w+]/driver/@type|[-+]devices/disk\[\w+]/driver/(@discard_no_unref|metadata_cache)`
	tuning      = `\+devices/disk\[\w+]/driver/(@cache|@io|@discard|metadata_cache)`
	threads     = `\+iothreads|\+devices/(disk|controller)\[\w+]/driver( |/@iothread)`
	identity    = `~name|~uuid|.genid|~devices/interface(\[\d])?/mac|~sysinfo/system/entry|.os/nvram|.devices/(serial|console)/log`
	bootOrder   = `.os/boot|.devices/[^/]+/boot`
	controllers = `\+devices/controller`
)

// removalOf turns a group of added settings into the group of their removals.
func removalOf(additions string) string {
	return regexp.MustCompile(`(^|\|)\\\+`).ReplaceAllString(additions, "$1-")
}

// named returns a step whose only argument is the guest.
func named(kind string) matrixStep {
	return matrixStep{kind: kind, args: func(g *shapeGuest) any { return map[string]string{"guest": g.name} }}
}

func quiet(s matrixStep) matrixStep {
	s.quiet = true
	return s
}

// allStories adds a story for each command type that takes a guest and occurs in no other.
func allStories(e *env) []story {
	stories := []story{
		{"power", powerSteps()},
		{"settings", settingSteps()},
		{"disks", diskSteps()},
		{"snapshots", snapshotSteps()},
		{"backups", backupSteps()},
		{"new_disk", []matrixStep{addDisk()}},
	}
	kinds, err := shapes.GuestCommands("../../docs/openapi.yaml")
	require.NoError(e, err)
	for _, kind := range kinds {
		has := func(s story) bool {
			return slices.ContainsFunc(s.steps, func(step matrixStep) bool { return step.kind == kind })
		}
		if kind != api.KindGuestDelete && !slices.ContainsFunc(stories, has) {
			stories = append(stories, story{kind, []matrixStep{named(kind)}})
		}
	}
	return stories
}

func deleteGuest() matrixStep {
	s := named(api.KindGuestDelete)
	s.offline, s.then = true, func(g *shapeGuest, c api.Command) { g.checkDeleted(result[api.GuestDeleteResult](g, c)) }
	return s
}

func (g *shapeGuest) other() *cluster.Host { return g.hosts[2-g.home.ID] }

func powerSteps() []matrixStep {
	force := func(g *shapeGuest) any { return api.StopArgs{Guest: g.name, Force: true} }
	return []matrixStep{
		{
			kind: api.KindGuestStart, quiet: true,
			args: func(g *shapeGuest) any { return api.StartArgs{Guest: g.name, On: g.home.Name} },
			then: func(g *shapeGuest, _ api.Command) { g.up = true },
		},
		quiet(named(api.KindGuestPause)),
		quiet(named(api.KindGuestResume)),
		{kind: api.KindGuestReboot, args: force, quiet: true},
		{kind: api.KindGuestStop, args: force, quiet: true, then: func(g *shapeGuest, _ api.Command) {
			require.NotContains(g, g.must(g.home, "ls /run/libvirt/qemu"), g.name+".xml")
			g.up = false
		}},
		{
			kind: api.KindGuestMigrate, onHome: true, quiet: true,
			args: func(g *shapeGuest) any {
				return api.MigrateArgs{Guest: g.name, To: g.other().Name, Offline: !g.up, Persistent: true}
			},
			then: func(g *shapeGuest, _ api.Command) { g.home = g.other() },
		},
		{
			kind: api.KindGuestMove, concerns: anyOf(sources, formats), onHome: true,
			args: func(g *shapeGuest) any {
				return api.GuestMoveArgs{Guest: g.name, ToHost: g.other().Name, ToVG: cluster.Second}
			},
			then: func(g *shapeGuest, _ api.Command) { // the source no longer defines it
				g.home = g.other()
				g.define(g.other(), g.must(g.home, "virsh dumpxml --inactive --security-info "+g.name), "")
			},
		},
		{
			kind: api.KindGuestResetState, offline: true, quiet: true,
			args: func(g *shapeGuest) any { return api.ResetStateArgs{Guest: g.name, NVRAM: true, TPM: true} },
		},
		{kind: api.KindGuestResolve, quiet: true, args: func(g *shapeGuest) any {
			if !g.shape.Registered { // otherwise the edit would reach all hosts
				g.must(g.other(), "virsh desc --config --title "+g.name+" outdated")
			}
			return api.ResolveEditArgs{Guest: g.name, Keep: g.home.Name}
		}},
		quiet(named(api.KindGuestRegister)),
		quiet(named(api.KindHAEnable)),
		quiet(named(api.KindHADisable)),
		named(api.KindGuestUnregister),
	}
}

func settingSteps() []matrixStep {
	set := func(args api.GuestSetArgs, concerns string, want shapes.Settings) matrixStep {
		return matrixStep{
			kind: api.KindGuestSet, concerns: concerns,
			args: func(g *shapeGuest) any { args := args; args.Guest = g.name; return args },
			then: func(g *shapeGuest, _ api.Command) { require.Subset(g, g.readSettings(g.home, g.name), want) },
		}
	}
	const text = `<b> & "c"`
	return []matrixStep{
		set(api.GuestSetArgs{CPUs: 2, Memory: 160 << 20, Description: new(text)}, `.vcpu|.cpu/(topology|numa)|~memory|~currentMemory|.description`,
			shapes.Settings{"description": text, "currentMemory": "163840"}),
		set(api.GuestSetArgs{AddTags: []string{"env=prod"}}, `.metadata/tags`, shapes.Settings{"metadata/tags/tag": "env=prod"}),
		set(api.GuestSetArgs{TuneDisks: true, AddCDROM: true, Boot: []string{"cdrom", "disk"}, AddNetworks: []string{shapes.Bridge + ",model=e1000"}},
			anyOf(tuning, threads, bootOrder, controllers, `\+devices/(disk|interface)`), shapes.Settings{}),
		{
			kind: api.KindGuestRename, offline: true, concerns: `~name|.os/nvram`,
			args: func(g *shapeGuest) any { return api.GuestRenameArgs{Guest: g.name, Name: g.prefix + "-renamed"} },
			then: func(g *shapeGuest, _ api.Command) { g.name = g.prefix + "-renamed" },
		},
		{
			kind: api.KindGuestClone, offline: true, quiet: true,
			args: func(g *shapeGuest) any {
				return api.CloneArgs{Guest: g.name, Name: g.prefix + "-clone", ToVG: cluster.VG}
			},
			then: func(g *shapeGuest, c api.Command) {
				r := result[api.CloneResult](g, c)
				g.checkCopy(r.Host, r.Guest, g.data)
			},
		},
	}
}

func diskSteps() []matrixStep {
	extra := func(g *shapeGuest) string { return cluster.VG + "/" + g.prefix + "-extra" }
	move := func(args api.GuestMoveArgs) matrixStep {
		return matrixStep{kind: api.KindGuestMove, concerns: anyOf(sources, formats), then: keptOriginals, args: func(g *shapeGuest) any {
			args := args
			if args.Guest = g.name; args.ToDir != "" {
				args.ToDir = g.dir + "/" + args.ToDir
				g.must(g.a, "mkdir "+args.ToDir)
			}
			if args.Backing && g.settings["devices/disk["+g.ownDisks()[0]+"]/@type"] != "block" { // files move only if selected
				args.Disks = g.ownDisks()
			}
			if args.Name != "" { // the volume that the first move has left keeps its name
				args.Name, args.Disks = g.prefix+"-"+args.Name, g.ownDisks()[:1]
			}
			return args
		}}
	}
	return []matrixStep{
		move(api.GuestMoveArgs{ToVG: cluster.Second, Thin: true, Backing: true}),
		move(api.GuestMoveArgs{ToVG: cluster.VG, Format: "raw", Name: "raw"}),
		{
			kind: api.KindGuestAttach, concerns: anyOf(`\+devices/disk`, controllers), essential: true,
			args: func(g *shapeGuest) any {
				g.must(g.a, fmt.Sprintf("lvcreate -qq -y -aey -L %db -n %s-extra %s && dd if=%s of=/dev/%s conv=fsync bs=1M && lvchange -an %[5]s",
					shapeDiskSize, g.prefix, cluster.VG, g.reference("extra", nil), extra(g)))
				g.released[extra(g)] = true
				return api.AttachArgs{Guest: g.name, Volume: extra(g), Live: g.up, Config: true, Bus: g.busOfNewDisk()}
			},
			then: func(g *shapeGuest, c api.Command) { g.data[result[api.DiskResult](g, c).Target] = blocks{} },
		},
		{
			kind: api.KindVolumeAssign, quiet: true,
			args: func(g *shapeGuest) any { return api.AssignArgs{Volume: extra(g), Guest: g.name} },
		},
		{
			kind: api.KindVolumeAssign, quiet: true,
			args: func(g *shapeGuest) any { return api.AssignArgs{Volume: extra(g), Independent: true} },
		},
		{
			// A guest without an operating system does not release a PCI device, so this changes the definition.
			kind: api.KindGuestDetach, concerns: `-devices/disk`,
			args: func(g *shapeGuest) any { return api.DetachArgs{Guest: g.name, Disk: extra(g), Config: true} },
			then: func(g *shapeGuest, c api.Command) {
				g.power(false)
				delete(g.data, result[api.DiskResult](g, c).Target)
			},
		},
		move(api.GuestMoveArgs{ToDir: "moved", Format: "qcow2"}),
	}
}

// busOfNewDisk returns "" for the default, unless the guest is running and that bus has no hot-plugging.
func (g *shapeGuest) busOfNewDisk() string {
	bus := g.settings["devices/disk["+g.ownDisks()[0]+"]/target/@bus"]
	if g.up && (bus == "ide" || bus == "sata") {
		return "virtio"
	}
	return ""
}

func addDisk() matrixStep {
	return matrixStep{
		kind: api.KindGuestAddDisk, concerns: anyOf(`\+devices/disk`, controllers),
		args: func(g *shapeGuest) any {
			return api.AddDiskArgs{Guest: g.name, Size: shapeDiskSize, VG: cluster.VG, Bus: g.busOfNewDisk()}
		},
		then: func(g *shapeGuest, c api.Command) {
			withoutBootSector := blocks{0: 0}
			g.data[result[api.DiskResult](g, c).Target] = withoutBootSector
		},
	}
}

// keptOriginals notes the backing images that a command says it has left in place.
func keptOriginals(g *shapeGuest, c api.Command) {
	for _, m := range regexp.MustCompile(`(\S+), which stays usable`).FindAllStringSubmatch(c.Outcome, -1) {
		g.released[m[1]] = true
	}
}

// restoreData replaces the model of each disk for which the snapshot or backup has one.
func (g *shapeGuest) restoreData(name string) {
	maps.Copy(g.data, g.saved[name].clone())
}

// ownData returns the model of the disks that belong to the guest alone. Snapshots also omit those with snapshot='no'.
func (g *shapeGuest) ownData(forSnapshot bool) contents {
	own := g.data.clone()
	for target := range own {
		disk := "devices/disk[" + target + "]/"
		if _, shareable := g.settings[disk+"shareable"]; shareable || forSnapshot && g.settings[disk+"@snapshot"] == "no" {
			delete(own, target)
		}
	}
	return own
}

func snapshotSteps() []matrixStep {
	layers := anyOf(sources, formats)
	create := func(name string) matrixStep {
		return matrixStep{
			kind: api.KindSnapshotCreate, concerns: layers, essential: true,
			args: func(g *shapeGuest) any { return api.SnapshotCreateArgs{Guest: g.name, Name: name} },
			then: func(g *shapeGuest, _ api.Command) { g.saved[name] = g.ownData(true) },
		}
	}
	one := func(g *shapeGuest) any { return api.GuestSnapshotArgs{Guest: g.name, Name: "one"} }
	return []matrixStep{
		create("one"),
		{kind: api.KindVolumeRelocate, concerns: layers, then: keptOriginals, args: func(g *shapeGuest) any {
			return api.RelocateArgs{Guest: g.name, FromVG: cluster.VG, ToVG: cluster.Second}
		}},
		{
			kind: api.KindSnapshotRevert, args: one, concerns: anyOf(layers, `.genid`), offline: true,
			then: func(g *shapeGuest, _ api.Command) { g.restoreData("one") },
		},
		{
			kind: api.KindSnapshotRollback, concerns: anyOf(layers, `.genid`),
			args: func(g *shapeGuest) any { return api.RollbackArgs{Guest: g.name, Force: true} },
			then: func(g *shapeGuest, _ api.Command) {
				g.up = false
				g.restoreData("one")
			},
		},
		quiet(named(api.KindSnapshotRepair)),
		{kind: api.KindSnapshotDelete, args: one, concerns: layers},
	}
}

func backupSteps() []matrixStep {
	dir := func(g *shapeGuest) string { return g.dir + "/backups" }
	inDir := func(kind string, more map[string]any) matrixStep {
		return matrixStep{kind: kind, quiet: true, args: func(g *shapeGuest) any {
			args := map[string]any{"guest": g.name, "dir": dir(g)}
			maps.Copy(args, more)
			return args
		}}
	}
	create := inDir(api.KindBackupCreate, nil)
	create.quiet, create.essential = false, true
	create.then = func(g *shapeGuest, c api.Command) {
		id := result[api.Backup](g, c).ID
		g.saved[id], g.backups = g.ownData(false), append(g.backups, id)
	}
	again := create
	again.quiet = true
	exclude := func(undo bool) matrixStep {
		return matrixStep{kind: api.KindBackupExclude, quiet: true, args: func(g *shapeGuest) any {
			return api.BackupExcludeArgs{Guest: g.name, Disks: g.ownDisks()[:1], Undo: undo}
		}}
	}
	const beforeRestore = "before the restore"
	restored := anyOf(sources, formats, tuning, threads, `.genid`)
	return []matrixStep{
		create, again,
		inDir(api.KindBackupList, nil),
		inDir(api.KindBackupVerify, nil),
		inDir(api.KindBackupCopy, map[string]any{"remote": cluster.SharedDir + "/matrix-remote"}),
		{
			kind: api.KindClusterRestore, quiet: true,
			args: func(g *shapeGuest) any { return api.ClusterRestoreArgs{From: dir(g), Guests: []string{g.name}} },
			then: func(g *shapeGuest, c api.Command) {
				r := result[api.ClusterRestoreResult](g, c)
				require.Equal(g, api.ClusterRestoreResult{Existing: []string{g.name}, Guests: r.Guests}, r)
			},
		},
		inDir(api.KindBackupTest, map[string]any{"timeout": 1}),
		inDir(api.KindBackupPrune, map[string]any{"keep": 1}),
		exclude(false), exclude(true),
		{
			kind: api.KindBackupRestore, offline: true, essential: true, concerns: restored,
			args: func(g *shapeGuest) any { return api.BackupRestoreArgs{Guest: g.name, Dir: dir(g), ToVG: cluster.VG} },
			then: func(g *shapeGuest, c api.Command) {
				require.NotContains(g, c.Outcome, "warning: cannot")
				g.saved[beforeRestore] = g.ownData(false)
				g.restoreData(g.backups[1])
				keptOriginals(g, c)
			},
		},
		{
			kind: api.KindBackupUndo, offline: true, concerns: anyOf(restored, removalOf(tuning), removalOf(threads)),
			args: named(api.KindBackupUndo).args,
			then: func(g *shapeGuest, _ api.Command) { g.restoreData(beforeRestore) },
		},
		{kind: api.KindBackupDelete, quiet: true, args: func(g *shapeGuest) any {
			return api.BackupDeleteArgs{Guest: g.name, Dir: dir(g), Backup: g.backups[1]}
		}},
		{kind: api.KindBackupPolicySet, quiet: true, essential: true, args: func(g *shapeGuest) any {
			return api.BackupPolicySetArgs{Name: g.prefix, Guests: []string{g.name}, Dir: dir(g), Schedule: api.Never}
		}},
		{
			kind: api.KindBackupPolicyRun, quiet: true,
			args: func(g *shapeGuest) any { return api.BackupPolicyRunArgs{Name: g.prefix} },
			then: func(g *shapeGuest, _ api.Command) {
				g.await(g.a, "virtlvm --json backup status "+g.name+" | grep last_success")
				require.Empty(g, g.command(g.a, api.KindBackupPolicyDelete, api.BackupPolicyDeleteArgs{Name: g.prefix}).Error)
			},
		},
		inDir(api.KindBackupVerify, nil),
	}
}

// ownDisks returns the sorted targets of the disks that the guest writes and does not share.
func (g *shapeGuest) ownDisks() (targets []string) {
	for _, target := range slices.Sorted(maps.Keys(g.ownData(false))) {
		if _, readOnly := g.settings["devices/disk["+target+"]/readonly"]; !readOnly {
			targets = append(targets, target)
		}
	}
	return targets
}
