package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command"
	backuprestore "virtlvm/internal/command/backup/restore"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/loss"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/libvirt/domain/domainedit"
)

const defaultParallel = 4

// planner plans one request.
type planner struct {
	deps.Deps
	args    api.ClusterRestoreArgs
	source  source
	hosts   *hosts
	present lookup.Answers
	stored  policy.Document
	space   map[string]int64          // the most that the guests so far need in each VG, in bytes
	origins map[string]backups.Origin // of the present guests, by UUID
	lostVG  bool                      // a guest is restored because a VG is missing or lacks a LUN
	plan    plan
	out     command.Plan
}

func (k restorer) checkArgs(ctx context.Context, a api.ClusterRestoreArgs) error {
	switch {
	case a.From == "":
		return refuse.BadRequest("specify a backup directory or a remote with --from")
	case a.Parallel < 0:
		return refuse.BadRequest("invalid number of parallel restores: %d; specify at least 1", a.Parallel)
	}
	for _, vg := range append(slices.Sorted(maps.Values(a.VGs)), a.ToVG) {
		if vg == "" {
			continue
		}
		if _, err := k.Engine.Space(ctx, vg); err != nil {
			return err
		}
	}
	_, err := backuprestore.Connections(ctx, k.Deps, a.Networks, slices.Sorted(maps.Keys(a.Networks)))
	return cmp.Or(err, refuse.InvalidBandwidth(a.Bandwidth), policy.CheckPatterns(slices.Concat(a.Guests, a.Except)))
}

func (k restorer) plan(ctx context.Context, a api.ClusterRestoreArgs) (_ command.Plan, err error) {
	if err := k.checkArgs(ctx, a); err != nil {
		return command.Plan{}, err
	}
	p := planner{Deps: k.Deps, args: a, space: map[string]int64{}}
	p.plan = plan{Parallel: cmp.Or(a.Parallel, defaultParallel), Impossible: map[string]string{}}
	if err := p.observe(ctx); err != nil {
		return command.Plan{}, err
	}
	var all []saved
	p.source, all, err = reader{k.Deps, a.AsOf, a.Cluster, p.recoveries()}.read(ctx, a.From)
	if err != nil {
		return command.Plan{}, err
	}
	if !slices.ContainsFunc(all, func(g saved) bool { return len(g.inTime) > 0 }) {
		return command.Plan{}, api.Errorf(api.KindNotFound,
			"%s has no backup, or none from before --as-of; check the path, the time, and the passwords of a crypt remote", a.From)
	}
	if err := checkRivals(a, all); err != nil {
		return command.Plan{}, err
	}
	h := historyOf(all, p.recoveries(), k.Now())
	guests, err := p.selectGuests(ctx, all, h)
	if err != nil {
		return command.Plan{}, err
	}
	p.hosts = survey(ctx, k.Deps, p.source, guests)
	p.planNetwork(ctx, p.savedNetwork(guests, h))
	for _, g := range guests {
		p.addGuest(ctx, g)
	}
	p.noteSecrets(guests)
	warnUnusedMaps(ctx, a, guests)
	if len(a.Guests) == 0 {
		p.plan.Policies = missingPolicies(h.policies(all), p.stored, k.Now())
	}
	p.planClusterRecord(ctx)
	if len(a.Guests) == 0 {
		p.plan.Settings = p.missingSettings(ctx, h.latestCluster(all).Settings)
		p.planGrants(ctx, h.latestCluster(all).Access)
	}
	for _, policy := range p.plan.Policies {
		p.out.Notes = append(p.out.Notes, "backup policy "+policy.Name+" is added, suspended")
	}
	p.out.Notes = append(p.out.Notes, "no backup contains secrets, bridges, notification targets, templates or unattached volumes")
	p.out.Targets = []command.Target{command.GuestTarget("cluster restore", "the restore of the cluster")}
	p.out.Record = p.plan
	p.out.Backend = true
	p.out.Once = true
	return p.out, nil
}

func (p *planner) addGuest(ctx context.Context, g saved) {
	row := api.PlannedGuest{Guest: g.name}
	defer func() { p.out.Guests = append(p.out.Guests, row) }()
	if p.exists(g) && p.addDamaged(ctx, &g, &row) {
		return
	}
	if g.problem == "" && slices.ContainsFunc(p.present.Copies, func(c lookup.Copy) bool { return c.Name == g.name && c.UUID != g.UUID }) {
		g.problem = "another guest has that name; rename that one"
	}
	if g.problem == "" && g.namesake && !g.damage.needsBackup {
		g.problem = fmt.Sprintf("guest %s had the same name in its last backup as another; rename that one after its restore", g.UUID)
	}
	if g.problem == "" && !g.damage.needsBackup {
		g.problem = p.checkSurvivors(ctx, g)
	}
	if g.problem == "" {
		row.To, g.problem = p.addRestore(ctx, g)
	}
	if g.problem != "" {
		p.plan.Impossible[g.name] = g.problem
		row.Reason = "cannot be restored: " + g.problem
		p.leaveOut(g, api.AccountMissing, g.problem)
		return
	}
	for _, w := range g.warnings {
		api.Warn(ctx, w.Code, "", "%s", w.Message)
	}
	account := api.GuestAccount{Guest: g.name, UUID: g.UUID, State: api.AccountRestored, Backup: g.ID, Time: g.Created}
	p.plan.Guests = append(p.plan.Guests, account)
	row.Reason = fmt.Sprintf("%s, priority %d", describeData(account), g.priority())
	if g.damage.needsBackup {
		row.Reason += ", replacing all its disks because it has lost " + g.damage.String()
	}
	if p.args.Start && g.Running {
		row.Reason += ", then started"
	}
}

// checkSurvivors looks for the volumes of a guest that no live host has. They may have newer data than its backup.
func (p *planner) checkSurvivors(ctx context.Context, g saved) (problem string) {
	remains, err := backuprestore.FindRemains(ctx, p.Deps, g.Manifest, g.definition)
	if err != nil {
		return err.Error()
	}
	if !remains.HasVolumes() {
		return ""
	}

	offer := remains.Offer(api.BackupRestoreArgs{Guest: g.name, Dir: p.source.dir, FromRemote: p.source.remote})
	if len(p.present.Down) > 0 {
		return fmt.Sprintf("%s; %s, which is down, may have the guest, so otherwise start or remove that host",
			offer, strings.Join(p.present.Down, " or "))
	}
	api.Warn(ctx, api.WarnProtection, "", "guest %s gets the data of its backup, although %s", g.name, offer)
	if remains.OwnsVolumes() {
		p.plan.Superseding = append(p.plan.Superseding, g.UUID)
	}
	return ""
}

// addRestore returns the host that restores a guest, or why none can.
func (p *planner) addRestore(ctx context.Context, g saved) (host, problem string) {
	a := api.BackupRestoreArgs{
		Guest: g.UUID, Dir: p.source.dir, FromRemote: p.source.remote, Backup: g.ID,
		RestoreMaps: p.args.RestoreMaps, ToVG: p.args.ToVG, Bandwidth: p.args.Bandwidth,
	}
	t := task{Guest: g.name, UUID: g.UUID}
	var vg string
	var need []volume
	for _, d := range g.Disks {
		vg = cmp.Or(a.VGs[managedlv.VGOf(d.Source)], a.ToVG, backuprestore.PresentVG(ctx, p.Deps, g.damage.current.Disks, g.Manifest, d.Target))
		if vg == "" && g.damage.needsBackup {
			var err error
			vg, err = loss.Refuge(ctx, p.Deps)
			if err != nil {
				return "", err.Error()
			}
		}
		if vg == "" {
			return "", fmt.Sprintf("no volume group is known for its disk %s, which was %s; specify --map-vg or --to-vg",
				d.Target, d.Source)
		}
		t.Bytes += d.VirtualSize
		need = append(need, volume{vg: vg, size: d.VirtualSize, thin: d.Thin, data: g.mostData(d)})
	}
	host, problem = p.hosts.choose(ctx, g, p.args.Networks)
	if problem != "" {
		return "", problem
	}
	for _, d := range g.Settings.Excluded {
		need = append(need, volume{vg: p.excludedVG(d, vg), size: d.VirtualSize, thin: d.Thin})
	}
	t.Queued = !p.reserve(ctx, need)
	backuprestore.SettingsOf(ctx, p.Deps, g.Manifest) // for its warnings
	// Hours can pass until its turn, and another command may restore the guest meanwhile.
	a.OnlyIfLost = true
	t.Request = command.NewRequest(api.KindBackupRestore, host, a)
	p.plan.Tasks = append(p.plan.Tasks, t)
	p.addExcluded(ctx, g, vg, g.damage.intactDisks())
	p.addStart(g)
	return host, ""
}

// complete adds what an interrupted restore has left undone, and reports whether there is any. It leaves a guest alone that
// runs, or whose volumes no restore has created.
func (p *planner) complete(ctx context.Context, g saved, copies []lookup.Copy) bool {
	i := slices.IndexFunc(copies[0].Disks, func(d lookup.Disk) bool { return backuprestore.Created(d.Top()) })
	if i < 0 || slices.ContainsFunc(copies, lookup.Copy.Running) {
		return false
	}
	g.name = copies[0].Name
	before := len(p.plan.Tasks)
	s := backuprestore.SettingsOf(ctx, p.Deps, g.Manifest)
	e, registered := p.Registry.Lookup(g.UUID)
	own, err := p.Records().Read(ctx, g.UUID, "")
	if err != nil && !errors.Is(err, record.ErrNone) {
		api.Warn(ctx, api.WarnNotChecked, "", "the settings of guest %s are applied again: %v", g.name, err)
	}
	s.Register = s.Register && !registered
	s.Protect = s.Protect && !own.Protected()
	s.NoFreeze = s.NoFreeze && !own.NoFreeze()
	if e.Guest != nil && e.Guest.HA != nil {
		s.HA = nil
	}
	if !e.Rules().IsZero() {
		s.Rules = nil
	}
	for _, q := range s.Requests(g.name) {
		p.plan.Tasks = append(p.plan.Tasks, task{Guest: g.name, Request: q})
	}
	p.addExcluded(ctx, g, managedlv.VGOf(copies[0].Disks[i].Top()), copies[0].Disks)
	p.addStart(g)
	return len(p.plan.Tasks) > before
}

// addExcluded gives a guest an empty disk for each that its backups leave out, and excludes that again.
func (p *planner) addExcluded(ctx context.Context, g saved, fallbackVG string, present []lookup.Disk) {
	add := func(follows bool, kind string, args any) {
		p.plan.Tasks = append(p.plan.Tasks, task{Guest: g.name, Request: command.NewRequest(kind, "", args), Follows: follows})
	}
	for _, d := range g.Settings.Excluded {
		missing := !slices.ContainsFunc(present, func(now lookup.Disk) bool { return now.Target == d.Target })
		if missing {
			vg := p.excludedVG(d, fallbackVG)
			volume := p.Destinations().NewDiskName(ctx, vg, g.name, d.Target)
			empty := api.CreateArgs{Volume: volume, Size: d.VirtualSize, Thin: d.Thin, Zeroing: api.Zeroing{Zero: !d.Thin}}
			add(false, api.KindVolumeCreate, empty)
			add(true, api.KindGuestAttach, api.AttachArgs{Guest: g.name, Volume: volume, Target: d.Target, Bus: d.Bus, Config: true})
		}
		if missing || !slices.Contains(p.stored.Guests[g.UUID].Excluded, d.Target) {
			add(missing, api.KindBackupExclude, api.BackupExcludeArgs{Guest: g.name, Disks: []string{d.Target}})
		}
	}
}

func (p *planner) addStart(g saved) {
	if !p.args.Start || !g.Running {
		return
	}
	t := task{Guest: g.name, Request: command.NewRequest(api.KindGuestStart, "", api.StartArgs{Guest: g.name}), Priority: g.priority()}
	if g.HA != nil && g.HA.Delay != nil {
		t.Delay = *g.HA.Delay
	}
	p.plan.Tasks = append(p.plan.Tasks, t)
}

func (p *planner) excludedVG(d backupdir.ExcludedDisk, fallback string) string {
	return cmp.Or(p.args.VGs[d.VG], p.args.ToVG, fallback)
}

// warnUnusedMaps finds misspelled names.
func warnUnusedMaps(ctx context.Context, a api.ClusterRestoreArgs, guests []saved) {
	networks := maps.Clone(a.Networks)
	vgs := maps.Clone(a.VGs)
	for _, g := range guests {
		for _, name := range domainedit.Networks(g.definition) {
			delete(networks, name)
		}
		for _, d := range g.Disks {
			delete(vgs, managedlv.VGOf(d.Source))
		}
	}
	for _, name := range slices.Concat(slices.Sorted(maps.Keys(networks)), slices.Sorted(maps.Keys(vgs))) {
		api.Warn(ctx, api.WarnOther, "", "%s is mapped, but no selected guest used it", name)
	}
}
