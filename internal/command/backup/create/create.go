package create

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/diskbackup"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/disk/seed"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/derive"
	"virtlvm/internal/libvirt/gueststate"
	"virtlvm/internal/libvirt/rpc"
)

// backupCreate implements backup.create. Its job does the work, and the manifest decides the outcome.
type backupCreate struct{ deps.Deps }

// createPlan is the stored plan.
type createPlan struct {
	api.BackupCreateArgs
	UUID    string           `json:"uuid"`
	ID      string           `json:"id"`   // of the backup
	Path    string           `json:"path"` // of the guest's subdirectory
	Running bool             `json:"running,omitempty"`
	Push    bool             `json:"push,omitempty"`  // as in diskbackup.Request
	Agent   bool             `json:"agent,omitempty"` // is to freeze the guest
	Volumes []model.VolumeID `json:"volumes,omitempty"`
	Seed    string           `json:"seed,omitempty"` // the target of the cloud-init seed
}

func (k backupCreate) repo(p createPlan) backupdir.Repo {
	return backupdir.Repo{FS: k.Files, Path: p.Path}
}

func (k backupCreate) Place(ctx context.Context, a api.BackupCreateArgs) (string, error) {
	return k.HostOf(ctx, a.Guest)
}

func (k backupCreate) Plan(ctx context.Context, a api.BackupCreateArgs) (command.Plan, error) {
	if a.Full && a.Compare {
		return command.Plan{}, deps.BadRequest("a full backup is not compared with an earlier one; specify either --full or --compare")
	}
	// A backup of the disks with older state is better than none.
	tolerate.Warn(ctx, "fetch the newest NVRAM and TPM state", k.Registry.States().Fetch(ctx, a.Guest))
	g, err := k.Lookup().Resolve(ctx, a.Guest)
	if err := cmp.Or(deps.CheckBandwidth(a.Bandwidth), err); err != nil {
		return command.Plan{}, err
	}
	if err := cmp.Or(g.CheckCurrent(), g.CheckNotSavedElsewhere()); err != nil {
		return command.Plan{}, err
	}
	src, err := k.selectSource(ctx, a, g.UUID)
	if err != nil {
		return command.Plan{}, err
	}
	a.ExcludeDisks = src.excluded
	place, err := k.selectPlace(ctx, a, src)
	if err != nil {
		return command.Plan{}, err
	}
	a.Dir = place.Dir
	repo, err := k.selectDirectory(ctx, place, src)
	if err != nil {
		return command.Plan{}, err
	}
	p := createPlan{BackupCreateArgs: a, UUID: src.UUID, Path: repo.Path}
	p.Running, p.Push, p.Agent = src.running, src.push, src.agent && !deps.NoFreeze(ctx, k.Deps, src.UUID)
	api.WarnAll(ctx, api.WarnNotChecked, g.Caveats())
	if p.ID, err = repo.Next(ctx, k.Now()); err != nil {
		return command.Plan{}, deps.Refusal(err)
	}
	out := command.Plan{Targets: []command.Target{deps.GuestTarget(src.UUID, src.Name)}, Backend: true, Once: true}
	for _, v := range src.volumes() {
		if !src.running && v.role == model.RoleWritable {
			if err := k.UnlessRetained(ctx, v.Volume, k.Readable(ctx, v.Volume, false)); err != nil {
				return command.Plan{}, err
			}
		}
		if !slices.Contains(p.Volumes, v.ID) {
			out.Targets = append(out.Targets, deps.VolumeTarget(v.Volume, v.role != model.RoleWritable))
		}
		p.Volumes = append(p.Volumes, v.ID)
	}
	for _, d := range src.Disks {
		if d.Serial == seed.Serial {
			p.Seed = d.Target
		}
	}
	for _, d := range src.disks {
		out.Volumes = append(out.Volumes, api.PlannedVolume{
			Volume: d.Source, Guest: src.Name, Disk: d.Target, Tier: api.TierFull, To: repo.Path, Bytes: d.VirtualSize,
			Reason: "backup; an increment copies only the changed blocks",
		})
	}
	out.Record = p
	return out, nil
}

// selectSource reads the guest without the disks that the request or the cluster's settings exclude.
func (k backupCreate) selectSource(ctx context.Context, a api.BackupCreateArgs, uuid string) (source, error) {
	if a.Scheduled != nil && a.Scheduled.UUID != uuid {
		return source{}, deps.InUse("another guest is named %s on %s; rename one of them", a.Guest, k.Host)
	}
	dom, _, err := k.Local().Find(a.Guest)
	if err != nil {
		return source{}, err
	}
	settings, err := k.Policies().ReadIfListed(ctx)
	tolerate.Warn(ctx, "determine which disks to leave out", err) // too many disks are better than no backup
	excluded, err := k.ExcludedDisks(ctx, dom, settings.Guests[uuid])
	tolerate.Warn(ctx, "determine which disks to leave out", err)
	if len(excluded) > 0 && !settings.Guests[uuid].ByDisk {
		api.Warn(ctx, api.WarnProtection, "", "any disk at %s is left out; to tie that to the present disks, run %s",
			strings.Join(excluded, " "), api.Advise("virtlvm backup exclude %s %s", a.Guest, excluded))
	}
	src, err := k.readSource(ctx, a.Guest, slices.Concat(a.ExcludeDisks, excluded))
	if len(src.disks) == 0 {
		api.Warn(ctx, api.WarnProtection, "", "the backup contains no disk, only the definition and state of guest %s", a.Guest)
	}
	for _, d := range src.omitted {
		if d.Reason == api.OmittedShareable {
			api.Warn(ctx, api.WarnProtection, "",
				"the backup lacks the shareable disk %s, which other hosts can write; back it up from within a guest", d.Target)
		}
	}
	for _, target := range a.ExcludeDisks {
		if err == nil && !slices.Contains(src.excluded, target) {
			err = deps.NoDisk(a.Guest, target)
		}
	}
	if err == nil && len(src.disks) == 0 && len(src.excluded) > 0 {
		err = deps.BadRequest("all disks of guest %s are excluded, so there is nothing to back up; "+
			"include one, or except the guest from its policy", a.Guest)
	}
	return src, err
}

func (k backupCreate) selectPlace(ctx context.Context, a api.BackupCreateArgs, src source) (backups.Place, error) {
	if a.Dir == "" {
		return backups.Destination(ctx, k.Deps, src.Name, src.UUID, src.Tags)
	}
	return backups.Place{Dir: a.Dir, Mount: cmp.Or(a.Scheduled, &api.ScheduledBackup{}).Mount}, nil
}

func (k backupCreate) selectDirectory(ctx context.Context, place backups.Place, src source) (backupdir.Repo, error) {
	if _, _, err := k.BackupRoots().BackupMount(ctx, place.Dir, place.Mount); err != nil {
		return backupdir.Repo{}, err
	}
	return k.BackupRoots().BackupDir(ctx, place.Dir, src.Name, src.UUID)
}

// manifest returns that of the command's backup. For a scheduled one, another command may have created it.
func (k backupCreate) manifest(ctx context.Context, p createPlan) (backupdir.Manifest, error) {
	m, missing := k.repo(p).Load(ctx, p.ID)
	if api.KindOf(missing) == api.KindNotFound && p.Scheduled != nil {
		if m, found, err := k.repo(p).Scheduled(ctx, p.Scheduled.Policy, p.Scheduled.Due); found || err != nil {
			return m, err
		}
	}
	return m, missing
}

func (k backupCreate) Start(ctx context.Context, c command.Command, p createPlan) error {
	if s, _ := deps.JobStatus(ctx, k.Jobs, c.Key); s.Where == command.Running || s.Where == command.Ended {
		return nil // its files must not be rewritten
	}
	src, err := k.holdSource(ctx, activation.Work{Key: c.Key}, p)
	if err != nil {
		return err
	}
	// The guest's locks now exclude other backups of it, so a scheduled one is created only once.
	if _, err := k.manifest(ctx, p); api.KindOf(err) != api.KindNotFound {
		return err
	}
	backups.ReviewHistory(ctx, k.Deps, k.repo(p), p.UUID) // the new backup would hide a loss
	r := diskbackup.Request{
		Dir: p.Path, Root: k.Resolver.Root, Full: p.Full, Compare: p.Compare, Push: p.Push,
		Compress: p.Compress, Suspect: k.suspicion(ctx, p.UUID),
		Chains: map[string][]diskbackup.Layer{}, Ledger: filepath.Join(model.DirBitmaps.Path(k.Dirs.State), p.UUID),
		Manifest: k.newManifest(ctx, c.Key, p, src),
	}
	for _, d := range src.disks {
		r.Chains[d.Target] = d.chain
	}
	definition, err := k.definition(ctx, src)
	if err != nil {
		return err
	}
	state := gueststate.Bundle{}
	for _, l := range gueststate.Locations(src.Domain, k.Resolver) {
		if state[l.Name], err = gueststate.Capture(k.Resolver.Root + l.Path); err != nil {
			return err
		}
	}
	if err := k.repo(p).Begin(ctx, &r.Manifest, definition, state); err != nil {
		return err
	}
	tolerate.Log(ctx, "share the list of the cluster's guests", k.repo(p).ShareCensus(ctx, &r.Manifest)) // the manifest keeps it then
	if r.Scratch, err = k.createScratch(ctx, activation.Work{Key: c.Key}, src, r); err != nil {
		return err
	}
	r.Socket = filepath.Join(src.privateDir, "backup.sock")
	copier := step.GuestBackup{Request: r, Freeze: p.Agent, QEMUDir: k.Files.QEMUDir, Bandwidth: p.Bandwidth}
	return deps.StartJob(ctx, k.Jobs, c.Key, fmt.Sprintf("back up guest %s to %s", p.Guest, p.Dir), job.Steps("copying", copier.Step()))
}

// definition returns the persistent definition with the disks that are in the backup, or the live one of a transient guest.
func (k backupCreate) definition(ctx context.Context, src source) ([]byte, error) {
	defined, err := k.Local().Defined(src.Name)
	if err != nil {
		return nil, err
	}
	if defined == nil {
		return k.Virt.Migratable(ctx, src.UUID, rpc.InGuest)
	}
	doc, err := k.Virt.Migratable(ctx, src.UUID, rpc.InDefinition)
	if err != nil || maps.Equal(writableDisks(defined), writableDisks(src.Domain)) {
		return doc, err
	}
	live, err := k.Virt.Migratable(ctx, src.UUID, rpc.InGuest)
	if err != nil {
		return nil, err
	}
	return derive.Captured(doc, live)
}

func writableDisks(guest *domain.Domain) map[string]string {
	sources := map[string]string{}
	for _, d := range guest.Disks {
		if d.Drive() && d.Role == model.RoleWritable {
			sources[d.Target] = d.Source.String()
		}
	}
	return sources
}

// holdSource acquires the volumes of a stopped guest, and returns the guest as it is under those locks.
func (k backupCreate) holdSource(ctx context.Context, w activation.Work, p createPlan) (source, error) {
	src, err := k.plannedSource(ctx, p)
	if err != nil {
		return src, err
	}
	if p.Running {
		return src, k.ActivatePaused(ctx, p.UUID)
	}
	for _, d := range src.disks {
		for _, v := range d.volumes {
			held, err := k.Engine.Acquire(ctx, w, v.Name(), v.role)
			if err == nil && v.role == model.RoleWritable {
				err = k.prepareTop(ctx, w, p.Guest, held, d)
			}
			if err != nil {
				return src, err
			}
		}
	}
	return k.plannedSource(ctx, p)
}

// prepareTop checks the top layer of a stopped guest's disk, and extends it if its bitmaps might not fit.
func (k backupCreate) prepareTop(ctx context.Context, w activation.Work, guest string, v model.Volume, d sourceDisk) error {
	if v.Frozen() {
		return deps.InUse("%s is an outdated snapshot layer, but the definition on %s still uses it as disk %s; run %s",
			v.Name(), k.Host, d.Target, api.Advise("virtlvm snapshot repair %s", guest))
	}
	if err := deps.CheckCurrent(v); err != nil || d.chain[0].Format != deps.FormatQcow2 || d.chain[0].NoBitmap != "" {
		return err
	}
	const bytesPerBitmapByte, tables = 8 << 16, 256 << 10
	usage, err := storage.ReadUsage(ctx, k.Resolver.Root+deps.Device(v.Name()))
	if err == nil {
		_, err = k.MakeRoom(ctx, w, v, usage.End+(diskbackup.MaxBitmaps+1)*(d.VirtualSize/bytesPerBitmapByte+tables))
	}
	// A full volume group must not prevent a backup.
	tolerate.Warn(ctx, "reserve space for dirty bitmaps on "+v.Name()+", so the next backup may read the whole disk", err)
	return ctx.Err()
}

func (k backupCreate) plannedSource(ctx context.Context, p createPlan) (source, error) {
	src, err := k.readSource(ctx, p.Guest, p.ExcludeDisks)
	same := slices.EqualFunc(src.volumes(), p.Volumes, func(v sourceVolume, id model.VolumeID) bool { return v.ID == id })
	if err == nil && (!same || src.UUID != p.UUID || src.running != p.Running || src.push != p.Push) {
		err = deps.InUse("the guest was started, stopped or changed after the command was submitted; repeat the command")
	}
	return src, err
}
