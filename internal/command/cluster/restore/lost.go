package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command"
	backuprestore "virtlvm/internal/command/backup/restore"
	"virtlvm/internal/command/shared/loss"
)

// damage is what a guest that exists has lost.
type damage struct {
	loss.Loss
	current lookup.Copy
	// needsBackup is set if the backup has a disk that is lost. Nothing less justifies replacing the guest's data.
	needsBackup bool
}

// intactDisks returns the disks that have all their images.
func (d damage) intactDisks() []lookup.Disk {
	return slices.DeleteFunc(slices.Clone(d.current.Disks), d.Breaks)
}

// assess examines a guest that exists. An error means that it may be damaged, but must be left as it is.
func (p *planner) assess(ctx context.Context, g saved) (d damage, _ error) {
	var disks []lookup.Disk
	for _, c := range p.copiesOf(g) {
		disks = append(disks, c.Disks...)
	}
	suspected, err := loss.Observe(ctx, p.Deps, g.UUID, loss.VolumesOf(disks))
	if err != nil || !suspected.Any() {
		return d, err
	}
	if len(suspected.Volumes) == 0 && !p.lacksRegistration(ctx, g, suspected) { // it is intact, even if its VG is not
		return d, nil
	}

	guest, err := p.Lookup().Identify(ctx, lookup.Query{UUID: g.UUID}) // another copy may merely be outdated
	if err != nil {
		return d, err
	}
	d.current = guest.Copy
	d.Loss, err = loss.Assess(ctx, p.Deps, g.UUID, loss.VolumesOf(guest.Disks))
	if err != nil {
		return d, err
	}
	d.needsBackup = slices.ContainsFunc(guest.Disks, func(disk lookup.Disk) bool {
		_, inBackup := g.Disk(disk.Target)
		return d.Breaks(disk) && (inBackup || g.problem != "")
	})
	return d, nil
}

// addDamaged plans for a guest that exists, and reports whether that is all. Otherwise, it needs its backup.
func (p *planner) addDamaged(ctx context.Context, g *saved, row *api.PlannedGuest) (done bool) {
	d, err := p.assess(ctx, *g)
	isUsable := errors.Is(err, loss.ErrNotLost)
	if isUsable {
		api.Warn(ctx, api.WarnOther, "", "guest %s is left as it is: %v", g.name, err)
	} else if err != nil {
		p.plan.Impossible[g.name] = "it may have lost storage: " + err.Error()
	}
	if d.needsBackup {
		g.name = d.current.Name
		g.damage = d
		row.Guest = g.name
		p.lostVG = p.lostVG || len(d.VGs) > 0
		return false
	}

	switch {
	case len(d.Volumes) > 0:
		p.plan.Impossible[g.name] = fmt.Sprintf("it has lost %s, but no disk that its backup has; see %s",
			d, api.Advise("virtlvm backup restore %s --plan", g.name))
	case g.problem == "" && p.lacksRegistration(ctx, *g, d.Loss):
		p.addRenewal(ctx, *g, d)
		row.Reason = "it has lost only its record, so it keeps its disks and is registered again"
		return true
	}
	row.Reason = p.addPresent(ctx, *g)
	if problem := p.plan.Impossible[g.name]; problem != "" {
		row.Reason += "; " + problem
	}
	return true
}

// lacksRegistration reports whether a guest was registered, and can no longer use its record.
func (p *planner) lacksRegistration(ctx context.Context, g saved, lost loss.Loss) bool {
	if !lost.Record {
		return false
	}
	_, unread := p.Records().Read(ctx, g.UUID, "")
	return unread != nil && backuprestore.LostSettings(ctx, p.Deps, g.Manifest, lost).Register
}

// addRenewal registers a guest again whose disks are intact.
func (p *planner) addRenewal(ctx context.Context, g saved, d damage) {
	settings := backuprestore.LostSettings(ctx, p.Deps, g.Manifest, d.Loss)
	g.name = d.current.Name
	p.plan.Existing = append(p.plan.Existing, g.name)
	account := p.accountPresent(g)

	renew := command.NewRequest(api.KindGuestRegister, "", api.RegisterArgs{Guest: g.name, Renew: true})
	p.plan.Tasks = append(p.plan.Tasks, task{Guest: g.name, Request: renew})
	settings.Register = false
	for _, request := range settings.Requests(g.name) {
		p.plan.Tasks = append(p.plan.Tasks, task{Guest: g.name, Request: request, Follows: true})
	}
	if p.tooRecent(g, account) == "" {
		p.addStart(g)
	}
}

// readPolicies reads the record of the cluster. A lost one has no policies.
func (p *planner) readPolicies(ctx context.Context) error {
	stored, unread := p.Policies().Read(ctx)
	if unread == nil && !p.clusterRecordLacksLease(ctx) {
		p.stored = stored
		return nil
	}
	lost, err := loss.Assess(ctx, p.Deps, model.ClusterRecord, nil)
	if err != nil {
		return err
	}
	if !lost.Record {
		return unread
	}
	p.plan.Lost = lost
	return nil
}

// clusterRecordLacksLease reports whether the record is in a VG that lacks both a LUN and its lockspace, so that it cannot be written.
func (p *planner) clusterRecordLacksLease(ctx context.Context) bool {
	lacks, err := loss.Observe(ctx, p.Deps, model.ClusterRecord, nil)
	if err != nil || len(lacks.VGs) == 0 {
		return false
	}
	_, _, err = p.Engine.Membership(ctx, lacks.VGs...)
	return err != nil
}

// planClusterRecord decides whether the cluster gets a new record. Only a restore of all guests brings the policies back.
func (p *planner) planClusterRecord(ctx context.Context) {
	if len(p.args.Guests) > 0 {
		p.plan.Lost = loss.Loss{}
		return
	}
	if p.lostVG && len(p.plan.Policies) > 0 { // a daemon that has restarted does not know where the record was
		_, err := p.Records().Read(ctx, model.ClusterRecord, "")
		p.plan.Lost.Record = p.plan.Lost.Record || errors.Is(err, record.ErrNone)
	}
	if p.plan.Lost.Record {
		api.Warn(ctx, api.WarnProtection, "", "the record of the cluster is lost; set network failover and the excluded disks "+
			"of the other guests again; %s", loss.Manual)
	}
}

// renewRecord replaces a lost record of the cluster, which the tasks may need.
func (k restorer) renewRecord(ctx context.Context, r *run) error {
	if !r.Plan.Lost.Record {
		return nil
	}
	vg, err := loss.Refuge(ctx, k.Deps)
	if err != nil {
		return err
	}
	defer k.Engine.ReleaseVolume(context.WithoutCancel(ctx), r.Owner(), model.RecordLV(model.ClusterRecord))
	return r.Plan.Lost.Renew(ctx, k.Deps, r.Owner(), model.ClusterRecord, "", vg)
}
