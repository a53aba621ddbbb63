package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/google/uuid"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/offsite"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/produce"
	"virtlvm/internal/libvirt/domain/derive"
)

// restorer implements backup.restore. It writes only new volumes, which remain tagged as incomplete until the
// definition and state are in place. The definition is the commit point: an earlier failure changes nothing.
type restorer struct{ deps.Deps }

var _ produce.Publisher[plan] = restorer{}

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
	// Only is the target of the one disk to restore. New is then set, but no guest is defined.
	Only  string `json:"only,omitempty"`
	Start bool   `json:"start,omitempty"`
	// Excluded lists the targets of the disks that the backup lacks.
	Excluded []string `json:"excluded,omitempty"`
	// Drives replaces the <disk> elements that the backup only refers to, by target. An empty one is removed.
	Drives map[string]string `json:"drives,omitempty"`
	// Network is an <interface> whose connection all interfaces get, or derive.NoNetwork.
	Network string `json:"network,omitempty"`
	// Networks has such a replacement for each network or bridge that is mapped.
	Networks map[string]string `json:"networks,omitempty"`
	// Port, if set, adapts the definition to the executor.
	Port *derive.Port `json:"port,omitempty"`
	Settings
	Bandwidth    int64 `json:"bandwidth,omitempty"`
	AllowDamaged bool  `json:"allow_damaged,omitempty"`
	// Test selects the definition for backup.test.
	Test bool `json:"test,omitempty"`
}

func (k restorer) repo(p plan) backupdir.Repo { return backupdir.Repo{FS: k.Files, Path: p.Dir} }

func (k restorer) reader() backupdir.Reader { return backupdir.Reader{FS: k.Files, Secrets: k.Virt} }

func (restorer) Place(context.Context, api.BackupRestoreArgs) (string, error) { return "", nil }

func checkArgs(a api.BackupRestoreArgs) error {
	switch err := derive.CheckName(a.Name); {
	case a.Thin && a.Thick:
		return deps.BadRequest("specify either --thin or --thick")
	case a.Start && a.Thick:
		return deps.BadRequest("--start needs thin volumes; omit --thick or --start")
	case a.Disk != "" && (a.Start || a.Name+a.Network != "" || len(a.Networks) > 0):
		return deps.BadRequest("--disk restores only a volume, so it cannot be combined with --start, --name or --network")
	case a.Network != "" && len(a.Networks) > 0:
		return deps.BadRequest("specify either one network for all interfaces, or a map")
	case a.Name != "" && err != nil:
		return deps.BadRequest("%v", err)
	}
	return deps.CheckBandwidth(a.Bandwidth)
}

func (k restorer) Plan(ctx context.Context, a api.BackupRestoreArgs) (command.Plan, error) {
	if err := checkArgs(a); err != nil {
		return command.Plan{}, err
	}
	if a.Remote != "" {
		return k.planRemote(ctx, a)
	}
	r, b, name, err := k.selectBackup(ctx, a)
	if err != nil {
		return command.Plan{}, deps.Refusal(err)
	}
	return k.plan(ctx, a, plan{Dir: r.Path, Name: name}, b)
}

// plan completes one that has the directory and the present name of the backup's guest.
func (k restorer) plan(ctx context.Context, a api.BackupRestoreArgs, p plan, b backupdir.Backup) (_ command.Plan, err error) {
	p.Backup, p.Name, p.UUID = b.ID, cmp.Or(a.Name, p.Name, b.Guest), b.UUID
	p.New, p.Only, p.Start = a.Name+a.Disk != "", a.Disk, a.Start
	p.Bandwidth, p.AllowDamaged = a.Bandwidth, a.AllowDamaged
	if a.AllowDamaged {
		api.Warn(ctx, api.WarnOther, "", "the checksums of backup %s are ignored, so its disks may contain damaged data", b.ID)
	}
	if test := k.repo(p).Test(ctx, b.ID); test != nil && test.Result == api.TestFailed {
		api.Warn(ctx, api.WarnOther, "", "backup %s did not boot in its test; 'virtlvm backup list' shows the results of the others", b.ID)
	}
	out := command.Plan{Once: true, Backend: true}
	if p.Only != "" {
		p.Disks, err = k.planDisks(ctx, a, p, b)
	} else {
		out.Targets, err = k.planGuest(ctx, a, &p, b)
	}
	if err != nil {
		return command.Plan{}, err
	}
	for _, d := range b.Lacks() {
		if p.Only == "" {
			out.Notes = append(out.Notes, fmt.Sprintf("disk %s is not in the backup", d))
		}
		if p.Only == "" && d.Reason == api.OmittedShareable {
			api.Warn(ctx, api.WarnOther, "", "the content of disk %s is not restored", d)
		}
	}
	for _, t := range p.Dropped {
		out.Notes = append(out.Notes, droppedNote(t))
	}
	for _, d := range p.Disks {
		out.Targets = append(out.Targets, deps.PlannedTarget(d.To))
		out.Volumes = append(out.Volumes, api.PlannedVolume{
			Volume: d.From, Guest: p.Name, Disk: d.Target, Tier: api.TierFull, To: d.To, Bytes: d.Virtual, Reason: "backup " + p.Backup,
		})
	}
	out.Record = p
	return out, nil
}

// planGuest completes the plan for a whole guest, and returns its targets except for the new volumes.
func (k restorer) planGuest(ctx context.Context, a api.BackupRestoreArgs, p *plan, b backupdir.Backup) (targets []command.Target, err error) {
	if p.Excluded = b.Excluded; p.New {
		p.UUID = uuid.NewString()
	}
	if p.Elsewhere, err = k.checkHosts(ctx, *p); err != nil {
		return nil, err
	}
	if p.Disks, err = k.planDisks(ctx, a, *p, b); err != nil {
		return nil, err
	}
	if err := k.planReferences(ctx, a, p, b); err != nil {
		return nil, err
	}
	dom, unread := k.defined(*p)
	if unread != nil {
		return nil, unread
	}
	if !p.New && dom == nil && len(p.Elsewhere) == 0 && !k.Registered(p.UUID) {
		p.Settings = SettingsOf(ctx, k.Deps, b.Manifest)
	}
	g, err := k.readGuest(ctx, *p)
	if err != nil {
		return nil, err
	}
	p.Old, p.Own, err = k.oldVolumes(ctx, *p)
	if err == nil {
		err = k.planIdentities(ctx, p, b)
	}
	p.Bases, p.Dropped = k.oldBases(ctx, *p), k.droppedVolumes(ctx, *p, g.dom)
	if !p.Start && p.Settings == (Settings{}) { // that would exclude the sub-commands; the locks of its volumes and record remain
		targets = append(targets, deps.GuestTarget(p.UUID, p.Name))
	}
	return append(append(targets, deps.GuestTarget("name "+p.Name, p.Name)), p.Old...), err
}

// selectBackup also returns the name that the backup's guest has now, or had at its latest backup.
func (k restorer) selectBackup(ctx context.Context, a api.BackupRestoreArgs) (r backupdir.Owned, b backupdir.Backup, name string, err error) {
	all, r, err := backups.Locate(ctx, k.Deps, a.Dir, a.Guest, a.Backup)
	if err != nil {
		return r, b, "", err
	}
	ids, err := r.IDs(ctx)
	if len(ids) == 0 {
		return r, b, "", cmp.Or(err, backups.NoBackup(k.Deps, a.Dir, a.Guest, a.Backup))
	}
	id := cmp.Or(a.Backup, ids[len(ids)-1])
	level := backupdir.Headers
	if a.AllowDamaged {
		level = backupdir.Structure
	}
	switch b, err = r.Checker(level).OpenDisk(ctx, id, a.Disk); {
	case errors.Is(err, backupdir.ErrDamaged):
		err = deps.BadRequest("cannot restore backup %s: %v; select another one from 'virtlvm backup list', or restore it with --allow-damaged", id, err)
	case err != nil:
		err = deps.BadRequest("cannot restore backup %s: %v; select another one from 'virtlvm backup list'", id, err)
	case b.UUID == all.UUID, b.Guest == a.Guest, b.UUID == r.UUID && r.Guest == a.Guest:
		name = a.Guest
	case b.UUID == a.Guest:
		name = r.Guest
	case a.Name == "" && a.Disk == "":
		err = deps.BadRequest("backup %s belongs to guest %q; restore it to a new guest with --name", id, b.Guest)
	}
	return r, b, name, err
}
