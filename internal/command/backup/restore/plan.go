package restore

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"uuid"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/offsite"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/command/shared/backupstore"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/loss"
	"virtlvm/internal/command/shared/newvolumes"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/libvirt/domain/domainedit"
)

// restorer implements backup.restore. It writes only new volumes. Package newvolumes drives the steps:
//  1. Prepare locks the guest's record and previous volumes, and creates the new volumes, tagged as incomplete.
//  2. A job copies the backup into them and verifies it. With --start, they are overlays on the backup instead.
//  3. Publish renews a lost record, stores the intent and the previous guest in the record, and defines the guest with the new volumes.
//  4. Install tags the previous volumes as superseded, restores the NVRAM and TPM state, and updates the other hosts.
//     It registers a guest that no host had.
//  5. The new volumes lose their incomplete tag, so that the guest can start.
//
// Commit point: the definition in step 3. An earlier failure removes the new volumes, and changes nothing else. With --name, there is
// no previous guest, and so no record and no intent. With --disk, no guest is defined either, and step 5 commits.
//
// A lost record or volume is neither locked nor tagged; all hosts have confirmed its loss instead. Sub-commands give the guest the
// settings of a lost record, and a repetition of the restore does so if the executor fails before them.
//
// After a crash: the executor continues when it returns. Meanwhile, 'guest start' or an automatic restart on another host finds the
// intent. If step 4 had begun, Recover completes the restore there. Otherwise the guest keeps its previous disks, and the executor
// does not overrule a later run.
type restorer struct{ deps.Deps }

var _ newvolumes.Publisher[plan] = restorer{}

// plan is the stored plan.
type plan struct {
	Dir    string `json:"dir"` // the guest's subdirectory
	Backup string `json:"backup"`
	// Origin is set for a remote backup. Dir is then its outline.
	Origin *offsite.Origin `json:"origin,omitempty"`
	// Name and UUID identify the guest to define, which is the original unless New is set.
	Name  string `json:"name"`
	UUID  string `json:"uuid"`
	New   bool   `json:"new,omitempty"`
	Disks []disk `json:"disks,omitempty"`
	// Old are the volumes that the restored disks supersede.
	Old []command.Target `json:"old,omitempty"`
	// Own names those of Old that are known to be the guest's.
	Own []string `json:"own,omitempty"`
	// Bases are the backing images of Old that are neither templates nor snapshot layers.
	Bases []string `json:"bases,omitempty"`
	// Dropped are the other volumes that the guest has, but the backup lacks.
	Dropped []command.Target `json:"dropped,omitempty"`
	// Elsewhere lists the other hosts that define the guest.
	Elsewhere []string `json:"elsewhere,omitempty"`
	// Silent lists the live hosts that have not answered. The record of the guest speaks for them.
	Silent []string `json:"silent,omitempty"`
	// Current is the host with the definition and state that the restore replaces, if the guest exists.
	Current string `json:"current,omitempty"`
	// Remains are what is left of a guest that no live host has. With KeepDisks, it keeps them, and Excluded has their targets too.
	Remains   Remains `json:"remains,omitzero"`
	KeepDisks bool    `json:"keep_disks,omitempty"`
	// Lost is the storage of the guest that no host has.
	Lost loss.Loss `json:"lost,omitzero"`
	// Stranded are the intact previous volumes that cannot be tagged, because their VG lacks a LUN.
	Stranded []string `json:"stranded,omitempty"`
	// GuestTags, if set, replace those in the backup's definition.
	GuestTags *[]string `json:"guest_tags,omitempty"`
	// NotInherited is the result of membership.Withheld.List for a guest with another name.
	NotInherited []string `json:"not_inherited,omitempty"`
	// Only is the target of the one disk to restore. New is then set, but no guest is defined.
	Only  string `json:"only,omitempty"`
	Start bool   `json:"start,omitempty"`
	// Excluded lists the targets of the disks that the backup lacks.
	Excluded []string `json:"excluded,omitempty"`
	// Drives replaces the <disk> elements that the backup only refers to, by target. An empty one is removed.
	Drives map[string]string `json:"drives,omitempty"`
	// Network is an <interface> whose connection all interfaces get, or domainedit.NoNetwork.
	Network string `json:"network,omitempty"`
	// Networks has such a replacement for each network or bridge that is mapped.
	Networks map[string]string `json:"networks,omitempty"`
	// Seed is set for a new guest whose cloud-init seed is adapted to its interfaces.
	Seed *seedPlan `json:"seed,omitempty"`
	// Port, if set, adapts the definition to the executor.
	Port *domainedit.Port `json:"port,omitempty"`
	Settings
	Bandwidth    int64 `json:"bandwidth,omitempty"`
	AllowDamaged bool  `json:"allow_damaged,omitempty"`
	// Test selects the definition for backup.test.
	Test bool `json:"test,omitempty"`

	// runsOn is set only in a preview, which shows what a restore would do once the guest is stopped on that host.
	runsOn string
}

func (k restorer) repo(p plan) backupdir.Repo {
	return backupdir.Repo{FS: k.Files, Path: p.Dir, Salvage: p.AllowDamaged && !p.Start}
}

func (k restorer) reader() backupdir.Reader { return backupdir.Reader{FS: k.Files, Secrets: k.Virt} }

func (restorer) Unplanned(api.BackupRestoreArgs) plan { return plan{} }

// restoresGuest is false for the restore of a single disk.
func (p plan) restoresGuest() bool { return p.Only == "" }

func checkArgs(a api.BackupRestoreArgs) error {
	hasGuestOptions := a.Start || a.Name != "" || a.Network != "" || len(a.Networks) > 0
	switch {
	case a.Thin && a.Thick:
		return refuse.BadRequest("specify either --thin or --thick")
	case a.Start && a.Remote != "":
		return refuse.BadRequest("a guest cannot run from a remote; omit --start")
	case a.Start && a.Thick:
		return refuse.BadRequest("--start needs thin volumes; omit --thick or --start")
	case a.Disk != "" && hasGuestOptions:
		return refuse.BadRequest("--disk restores only a volume, so it cannot be combined with --start, --name or --network")
	case a.KeepDisks && (a.Start || a.Name != "" || a.Disk != ""):
		return refuse.BadRequest("--keep-disks defines the original guest, so it cannot be combined with --start, --name or --disk")
	case a.Network != "" && len(a.Networks) > 0:
		return refuse.BadRequest("specify either one network for all interfaces, or a map")
	case a.SetsAddresses() && a.Name == "":
		return refuse.BadRequest("--ip, --gateway and --dns require --name; to change the address of the original, run %s",
			api.Advise("virtlvm guest set %s --ip ADDRESS", a.Guest))
	}
	if a.Name != "" {
		if err := domainedit.CheckName(a.Name); err != nil {
			return refuse.BadRequest("%v", err)
		}
	}
	return refuse.InvalidBandwidth(a.Bandwidth)
}

func (k restorer) Plan(ctx context.Context, a api.BackupRestoreArgs) (command.Plan, error) {
	if err := checkArgs(a); err != nil {
		return command.Plan{}, err
	}
	opened, err := backups.Open(ctx, k.Deps, backups.Request{
		Guest: a.Guest, Dir: a.Dir, Backup: a.Backup, FromRemote: a.FromRemote,
		Disk: a.Disk, AllowDamaged: a.AllowDamaged, Salvage: a.AllowDamaged && !a.Start, Bandwidth: a.Bandwidth,
	})
	if err != nil {
		return command.Plan{}, err
	}
	ofAnotherGuest := opened.Guest == "" && opened.Origin == nil
	if ofAnotherGuest && a.Name == "" && a.Disk == "" {
		return command.Plan{}, refuse.BadRequest("backup %s belongs to guest %q; restore it to a new guest with --name",
			opened.Backup.ID, opened.Backup.Guest)
	}

	planned, err := k.plan(ctx, a, plan{Dir: opened.Repo.Path, Name: opened.Guest, Origin: opened.Origin}, opened.Backup)
	if err != nil && opened.Origin != nil {
		backupstore.RemoveOutline(ctx, opened.Repo.Path)
	}
	return planned, err
}

// plan completes one that has the directory and the present name of the backup's guest.
func (k restorer) plan(ctx context.Context, a api.BackupRestoreArgs, p plan, b backupdir.Backup) (command.Plan, error) {
	p.Backup = b.ID
	p.Name = cmp.Or(a.Name, p.Name, b.Guest)
	p.UUID = b.UUID
	p.New = a.Name != "" || a.Disk != ""
	p.Only = a.Disk
	p.Start = a.Start
	p.Bandwidth = a.Bandwidth
	p.AllowDamaged = a.AllowDamaged

	if a.AllowDamaged && a.Start {
		api.Warn(ctx, api.WarnOther, "", "the checksums of backup %s are ignored, so its disks may contain damaged data", b.ID)
	}
	if test := k.repo(p).Test(ctx, b.ID); test != nil && test.Result == api.TestFailed {
		api.Warn(ctx, api.WarnOther, "", "backup %s did not boot in its test; %s shows the results of the others",
			b.ID, api.Advise("virtlvm backup list"))
	}

	out := command.Plan{Once: true, Backend: true, Backups: []api.PlannedBackup{{ID: b.ID, Created: b.Created, Keep: true}}}
	if p.restoresGuest() {
		if err := k.planGuest(ctx, a, &p, b); err != nil {
			return command.Plan{}, err
		}
		out.Targets = p.guestTargets()
		notes, err := k.newGuestNotes(ctx, p)
		if err != nil {
			return command.Plan{}, err
		}
		out.Notes = slices.Concat(p.remainsNotes(a), p.replacements(), omissions(ctx, p, b), notes, p.Seed.notes())
		out.Remedies = append(p.Remains.Offer(a).Remedies, p.renewal())
		out.Stop = stopFirst(p.Name, p.runsOn)
		if p.Current != "" || p.buries() {
			out.Guests = []api.PlannedGuest{{Guest: p.Name, Reason: "replaced with backup " + p.Backup}}
		}
	} else {
		disks, err := k.planDisks(ctx, a, p, b)
		if err != nil {
			return command.Plan{}, err
		}
		p.Disks = disks
	}

	for _, d := range p.Disks {
		out.Targets = append(out.Targets, command.PlannedTarget(p.nameFor(ctx, d)))
		out.Volumes = append(out.Volumes, api.PlannedVolume{
			Volume: d.From, Guest: p.Name, Disk: d.Target, Tier: api.TierFull, To: p.shownName(d), Reason: "backup " + p.Backup,
			Bytes: k.amountToCopy(ctx, p, b.Chain(d.Target)),
		})
	}
	out.Record = p
	return out, nil
}

// stopFirst returns the stop that a preview requires for a guest that runs on a host, if there is one.
func stopFirst(guest, host string) command.RequiredStop {
	if host == "" {
		return command.RequiredStop{}
	}
	return command.RequiredStop{Guest: guest}
}

// replacements describes what an existing guest gives up.
func (p plan) replacements() (notes []string) {
	if p.Current == "" {
		return nil
	}
	notes = append(notes, fmt.Sprintf("this replaces the disks, definition, NVRAM and TPM state of the existing guest %s", p.Name))
	if kept := append(p.oldNames(), p.Stranded...); len(kept) > 0 {
		notes = append(notes, "its previous volumes are kept: "+strings.Join(kept, ", "))
	}
	if p.Lost.Any() {
		notes = append(notes, "it has lost "+p.Lost.String())
	}
	if p.Lost.Record && len(p.Lost.Volumes) == 0 {
		notes = append(notes, "its disks are intact, and "+p.renewal().String()+" would keep their data")
	}
	return notes
}

// renewal is the command that replaces only the record of the guest.
func (p plan) renewal() api.Remedy { return api.Advise("virtlvm guest register %s --renew", p.Name) }

// omissions lists what the guest does not get back. It also warns of a shareable disk, which stays in the definition.
func omissions(ctx context.Context, p plan, b backupdir.Backup) (notes []string) {
	for _, d := range b.Lacks() {
		notes = append(notes, fmt.Sprintf("disk %s is not in the backup", d))
		if d.Reason == api.OmittedShareable {
			api.Warn(ctx, api.WarnOther, "", "the content of disk %s is not restored", d)
		}
	}
	for _, t := range p.Dropped {
		notes = append(notes, droppedNote(t))
	}
	return notes
}

// planGuest completes the plan for a whole guest.
func (k restorer) planGuest(ctx context.Context, a api.BackupRestoreArgs, p *plan, b backupdir.Backup) (err error) {
	p.Excluded = b.Excluded
	var original lookup.Guest
	if p.New {
		p.UUID = uuid.NewV4().String()
	} else {
		original, err = k.planLoss(ctx, a, p)
		if err != nil {
			return err
		}
	}
	elsewhere, silent, err := k.checkHosts(ctx, *p)
	if err != nil {
		return err
	}
	p.Elsewhere = elsewhere
	p.Silent = slices.Sorted(maps.Keys(silent))
	b, err = k.planRemains(ctx, a, p, b)
	if err != nil {
		return err
	}
	p.Disks, err = k.planDisks(ctx, a, *p, b)
	if err != nil {
		return err
	}
	if err := k.planReferences(ctx, a, p, b); err != nil {
		return err
	}

	present, err := k.defined(*p)
	if err != nil {
		return err
	}
	isDefined := present != nil || len(p.Elsewhere) > 0
	wasDeleted := !p.New && !isDefined && !k.Registry.Registered(p.UUID)
	if wasDeleted {
		p.Settings = SettingsOf(ctx, k.Deps, b.Manifest)
		p.Register = false // Install does that
	} else if !p.New {
		p.Settings = LostSettings(ctx, k.Deps, b.Manifest, p.Lost)
	}
	restored, err := k.readGuest(ctx, *p)
	if err != nil {
		return err
	}

	if err := k.planSeed(ctx, a, p, restored); err != nil {
		return err
	}
	if p.New {
		err = k.planCopy(ctx, p, b.Manifest, restored.dom.Tags, restored.xml)
	} else {
		err = k.planOld(ctx, p, present, original)
	}
	if err != nil {
		return err
	}
	if a.Start {
		if err := p.checkStartHere(k.Deps, p.UUID, p.Name); err != nil {
			return err
		}
	}
	if err := k.planIdentities(ctx, p, b); err != nil {
		return err
	}
	p.Bases = k.oldBases(ctx, *p, present)
	p.Dropped = append(k.droppedVolumes(ctx, *p, present, restored.dom), p.droppedSurvivors()...)
	return k.checkVolumesWithout(ctx, *p, silent)
}

// guestTargets returns the targets of a whole guest, except for the new volumes.
func (p plan) guestTargets() []command.Target {
	var targets []command.Target
	// The guest itself as a target would exclude the sub-commands. The locks of its volumes and record still protect it.
	hasSubCommands := p.Start || p.Settings != Settings{}
	if !hasSubCommands {
		targets = append(targets, command.GuestTarget(p.UUID, p.Name))
	}
	targets = append(targets, command.GuestTarget("name "+p.Name, p.Name))
	return append(targets, p.Old...)
}
