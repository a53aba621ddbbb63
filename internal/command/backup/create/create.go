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
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/guestcheck"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/command/shared/jobrun"
	"virtlvm/internal/command/shared/livecopy"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/seed"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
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
	// Operator is set for the backup of a delegate.
	Operator allowance `json:"operator,omitzero"`
}

func (k backupCreate) repo(p createPlan) backupdir.Repo {
	return backupdir.Repo{FS: k.Files, Path: p.Path}
}

type run = kind.Run[createPlan]

func (k backupCreate) declare() command.Kind {
	work := kind.Job(k.Jobs, k.start, k.finish)
	work.Status = k.status
	return kind.New(k.Engine, kind.Type[api.BackupCreateArgs, createPlan]{
		Place: func(ctx context.Context, a api.BackupCreateArgs) (string, error) {
			return k.Lookup().Place(ctx, a.Guest)
		},
		Plan:      k.plan,
		Explain:   k.explain,
		Work:      kind.Always(work),
		Judge:     k.judge,
		Unplanned: func(a api.BackupCreateArgs) createPlan { return createPlan{BackupCreateArgs: a} },
	})
}

func (k backupCreate) plan(ctx context.Context, a api.BackupCreateArgs) (command.Plan, error) {
	if err := checkOperatorArgs(ctx, a); err != nil {
		return command.Plan{}, err
	}
	if a.Full && a.Compare {
		return command.Plan{}, refuse.BadRequest("a full backup is not compared with an earlier one; specify either --full or --compare")
	}
	// A backup of the disks with older state is better than none.
	tolerate.Warn(ctx, "fetch the newest NVRAM and TPM state", k.Registry.States().Fetch(ctx, a.Guest))
	g, err := k.Lookup().Resolve(ctx, a.Guest)
	if err := cmp.Or(refuse.InvalidBandwidth(a.Bandwidth), err); err != nil {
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
	p := createPlan{BackupCreateArgs: a, UUID: src.UUID}
	if err := k.planDirectory(ctx, &p, src); err != nil {
		return command.Plan{}, err
	}
	repo := k.repo(p)
	p.Running = src.running
	p.Push = src.push
	p.Agent = src.agent && !guestcheck.NoFreeze(ctx, k.Records(), src.UUID)
	api.WarnAll(ctx, api.WarnNotChecked, g.Caveats())
	p.ID, err = repo.Next(ctx, k.Now())
	if err != nil {
		return command.Plan{}, refuse.TimeoutAsRefusal(err)
	}
	out := command.Plan{Targets: []command.Target{command.GuestTarget(src.UUID, src.Name)}, Backend: true, Once: true}
	for _, v := range src.volumes() {
		if !src.running && v.role == model.RoleWritable {
			if err := k.Locking().UnlessRetained(ctx, v.Volume, k.Sources().Readable(ctx, v.Volume, false)); err != nil {
				return command.Plan{}, err
			}
		}
		if !slices.Contains(p.Volumes, v.ID) {
			out.Targets = append(out.Targets, command.VolumeTarget(v.Volume, v.role != model.RoleWritable))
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
		return source{}, refuse.InUse("another guest is named %s on %s; rename one of them", a.Guest, k.Host)
	}
	dom, _, err := k.Local().Find(a.Guest)
	if err != nil {
		return source{}, err
	}
	settings, err := k.Policies().ReadIfListed(ctx)
	tolerate.Warn(ctx, "determine which disks to leave out", err) // too many disks are better than no backup
	excluded, err := k.GuestDisks().ExcludedDisks(ctx, dom, settings.Guests[uuid])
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
	if err != nil {
		return src, err
	}
	for _, target := range a.ExcludeDisks {
		if !slices.Contains(src.excluded, target) {
			return src, refuse.NoDisk(a.Guest, target)
		}
	}
	if len(src.disks) == 0 && len(src.excluded) > 0 {
		return src, refuse.BadRequest("all disks of guest %s are excluded, so there is nothing to back up; "+
			"include one, or except the guest from its policy", a.Guest)
	}
	return src, nil
}

// planDirectory decides where the backup goes.
func (k backupCreate) planDirectory(ctx context.Context, p *createPlan, src source) error {
	if _, isDelegated := command.DelegateOf(ctx); isDelegated {
		return k.planForOperator(ctx, p, src)
	}
	place, err := k.selectPlace(ctx, p.BackupCreateArgs, src)
	if err != nil {
		return err
	}
	repo, err := k.selectDirectory(ctx, place, src)
	p.Dir = place.Dir
	p.Path = repo.Path
	return err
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

func (k backupCreate) start(ctx context.Context, r *run) error {
	p := r.Plan
	s, _ := kind.JobStatus(ctx, k.Jobs, r.Key)
	if s.State == command.Running || s.State == command.Ended {
		return nil // its files must not be rewritten
	}
	src, err := k.holdSource(ctx, r.Owner(), p)
	if err != nil {
		return err
	}
	// The guest's locks now exclude other backups of it, so a scheduled one is created only once.
	if _, err := k.manifest(ctx, p); api.KindOf(err) != api.KindNotFound {
		return err
	}
	if err := k.checkAllowance(ctx, p); err != nil {
		return err
	}
	backups.ReviewHistory(ctx, k.Deps, k.repo(p), p.UUID) // the new backup would hide a loss
	request := diskbackup.Request{
		Dir: p.Path, Root: k.Resolver.Root, Full: p.Full, Compare: p.Compare, Push: p.Push,
		Compress: p.Compress, Suspect: k.suspicion(ctx, p.UUID),
		Chains: map[string][]diskbackup.Layer{}, Ledger: filepath.Join(model.DirBitmaps.Path(k.Dirs.State), p.UUID),
		Manifest: k.newManifest(ctx, r.Key, p, src),
	}
	for _, d := range src.disks {
		request.Chains[d.Target] = d.chain
	}
	definition, err := k.definition(ctx, src)
	if err != nil {
		return err
	}
	request.Manifest.Network = k.networkOf(ctx, definition)
	state := gueststate.Bundle{}
	for _, l := range gueststate.Locations(src.Domain, k.Resolver) {
		state[l.Name], err = gueststate.Capture(k.Resolver.Root + l.Path)
		if err != nil {
			return err
		}
	}
	if err := k.repo(p).Begin(ctx, &request.Manifest, definition, state); err != nil {
		return err
	}
	// After a failure, the manifest keeps the list.
	tolerate.Log(ctx, "share the list of the cluster's guests", k.repo(p).ShareCensus(ctx, &request.Manifest))
	request.Scratch, err = k.createScratch(ctx, r.Owner(), src, request)
	if err != nil {
		return err
	}
	request.Socket = filepath.Join(src.privateDir, "backup.sock")
	copier := step.GuestBackup{Request: request, Freeze: p.Agent, QEMUDir: k.Files.QEMUDir, Bandwidth: p.Bandwidth}
	return jobrun.Start(ctx, k.Jobs, r.Key, fmt.Sprintf("back up guest %s to %s", p.Guest, p.Dir), job.Steps("copying", copier.Step()))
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
	return domainedit.Captured(doc, live)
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
func (k backupCreate) holdSource(ctx context.Context, w activation.Owner, p createPlan) (source, error) {
	src, err := k.plannedSource(ctx, p)
	if err != nil {
		return src, err
	}
	if p.Running {
		return src, k.PausedGuests().ActivatePaused(ctx, p.UUID)
	}
	for _, d := range src.disks {
		for _, v := range d.volumes {
			held, err := k.Engine.Acquire(ctx, w, v.Name(), v.role)
			if err != nil {
				return src, err
			}
			if v.role != model.RoleWritable {
				continue
			}
			if err := k.prepareTop(ctx, w, p.Guest, held, d); err != nil {
				return src, err
			}
		}
	}
	return k.plannedSource(ctx, p)
}

// prepareTop checks the top layer of a stopped guest's disk, and extends it if its bitmaps might not fit.
func (k backupCreate) prepareTop(ctx context.Context, w activation.Owner, guest string, v model.Volume, d sourceDisk) error {
	if v.Frozen() {
		return refuse.InUse("%s is an outdated snapshot layer, but the definition on %s still uses it as disk %s; run %s",
			v.Name(), k.Host, d.Target, api.Advise("virtlvm snapshot repair %s", guest))
	}
	if err := managedlv.CheckCurrent(v); err != nil {
		return err
	}
	getsBitmap := d.chain[0].Format == storage.Qcow2 && d.chain[0].NoBitmap == ""
	if !getsBitmap {
		return nil
	}
	err := k.reserveBitmaps(ctx, w, v, d.VirtualSize)
	// A full volume group must not prevent a backup.
	tolerate.Warn(ctx, "reserve space for dirty bitmaps on "+v.Name()+", so the next backup may read the whole disk", err)
	return ctx.Err()
}

func (k backupCreate) reserveBitmaps(ctx context.Context, w activation.Owner, v model.Volume, virtualSize int64) error {
	const (
		bytesPerBitmapByte = 8 << 16
		tables             = 256 << 10
	)
	usage, err := storage.ReadUsage(ctx, k.Resolver.Root+managedlv.Device(v.Name()))
	if err != nil {
		return err
	}
	_, err = k.Destinations().MakeRoom(ctx, w, v, usage.End+(diskbackup.MaxBitmaps+1)*(virtualSize/bytesPerBitmapByte+tables))
	return err
}

func (k backupCreate) plannedSource(ctx context.Context, p createPlan) (source, error) {
	src, err := k.readSource(ctx, p.Guest, p.ExcludeDisks)
	if err != nil {
		return src, err
	}
	hasSameVolumes := slices.EqualFunc(src.volumes(), p.Volumes, func(v sourceVolume, id model.VolumeID) bool { return v.ID == id })
	isSameRun := src.UUID == p.UUID && src.running == p.Running && src.push == p.Push
	if !hasSameVolumes || !isSameRun {
		return src, refuse.InUse("the guest was started, stopped or changed after the command was submitted; repeat the command")
	}
	return src, nil
}

func (backupCreate) explain(_ context.Context, d *command.Description, p createPlan) error {
	mode := "incremental if possible"
	if p.Full {
		mode = "full"
	}
	if p.Compress {
		mode += ", compressed"
	}
	d.Change(command.GuestObject(p.Guest, p.UUID), "backup in "+p.Path, "", mode)
	return nil
}

func (k backupCreate) status(ctx context.Context, r *run) (s command.Status, _ error) {
	if r.Plan.Push {
		s = livecopy.Status(ctx, k.Deps, r.Command, r.Plan.UUID)
	} else {
		s, _ = kind.JobStatus(ctx, k.Jobs, r.Key)
	}
	if s.State == command.Running && livecopy.Printed(k.Jobs, r.Key, step.FailedWord) {
		s.State = command.Ended
	}
	return s, nil
}
