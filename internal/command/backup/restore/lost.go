package restore

import (
	"context"
	"errors"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/loss"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/engine/activation"
)

// checkLost refuses a guest that has all its volumes. A lost record alone does not justify replacing them.
func (k restorer) checkLost(ctx context.Context, g lookup.Guest, p plan) error {
	lacks, err := loss.Observe(ctx, k.Deps, p.UUID, loss.VolumesOf(g.Disks))
	if err != nil {
		return api.Errorf(api.KindOf(err), "cannot restore guest %s: %v", p.Name, err)
	}
	hasItsVolumes := (g.Defined || g.Running()) && len(lacks.Volumes) == 0
	isIntactInRecord := k.Registry.Registered(p.UUID) && !lacks.Any()
	if hasItsVolumes || isIntactInRecord {
		refusal := api.Errorf(api.KindInUse, "guest %s exists, and has lost no disk, so it is left as it is", p.Name)
		refusal.Code = api.CodeGuestIntact
		return refusal
	}
	return nil
}

// planLoss finds the original guest, which may be deleted, and determines which of its storage is lost.
func (k restorer) planLoss(ctx context.Context, a api.BackupRestoreArgs, p *plan) (lookup.Guest, error) {
	g, err := k.Lookup().Identify(ctx, lookup.Query{Name: p.Name, UUID: p.UUID})
	if tolerate.Failed(err) {
		return g, refuse.TimeoutAsRefusal(err)
	}
	if a.Guest == p.UUID && g.Defined {
		p.Name = g.Name
	}
	if a.OnlyIfLost {
		if err := k.checkLost(ctx, g, *p); err != nil {
			return g, err
		}
	}
	if g.Running() {
		outlastsItsStop := g.Defined && g.UUID == p.UUID
		if !command.AssumesStop(ctx) || !outlastsItsStop { // checkHosts refuses it
			return g, nil
		}
		p.runsOn = g.Host
	}
	local, _ := g.On(k.Host)
	p.Lost, err = loss.Assess(ctx, k.Deps, p.UUID, loss.VolumesOf(slices.Concat(g.Disks, local.Disks)))
	if err != nil {
		return g, api.Errorf(api.KindOf(err), "cannot restore guest %s: %v", p.Name, err)
	}
	if g.Defined {
		p.Current = g.Host
	}
	if !p.Lost.Any() {
		return g, nil
	}

	if g.Defined {
		p.GuestTags = new(append([]string{}, g.Tags...))
	}
	if _, err := k.Policies().ReadIfListed(ctx); err != nil {
		api.Warn(ctx, api.WarnProtection, "", "%v; if they are lost, %s brings them back",
			err, api.Advise("virtlvm cluster restore --from DIR"))
	}
	return g, nil
}

// LostSettings returns what a guest that still exists has lost with its record. What this host remembers, or can still read, is
// more recent than the backup.
func LostSettings(ctx context.Context, d deps.Deps, m backupdir.Manifest, lost loss.Loss) Settings {
	if d.Registry.Registered(m.UUID) && !lost.Record {
		return Settings{}
	}
	remembered := d.Registry.LostRegistration(ctx, m.UUID)
	if !lost.Any() && !remembered.Registered {
		return Settings{}
	}

	if remembered.Registered || remembered.Unregistered {
		m.Registered = &remembered.Registered
		m.Settings.Rules = api.PlacementRules{}
		if remembered.Registered {
			m.Settings.Rules = remembered.Rules
		}
		if remembered.Unregistered || !remembered.Protected {
			m.HA = nil
		} else if ha := remembered.HA; ha != nil {
			m.HA = &api.HAArgs{Priority: &ha.Priority, Hosts: &ha.Hosts, MaxRestarts: &ha.MaxRestarts, Apart: &ha.Apart, Delay: &ha.Delay}
		}
	}
	s := SettingsOf(ctx, d, m)
	rec, err := d.Records().Read(ctx, m.UUID, "")
	awaitsSettings := !lost.Record && remembered.Registered // an interrupted restore has renewed it
	if err == nil && !awaitsSettings {
		s.Protect = rec.Protected()
		s.NoFreeze = rec.NoFreeze()
	}
	return s
}

// replaceLost gives the guest a usable record, unless its storage has returned during the copy.
func (k restorer) replaceLost(ctx context.Context, w activation.Owner, p plan) error {
	if err := p.Lost.Recheck(ctx, k.Deps, p.UUID); err != nil {
		return err
	}
	if !p.Lost.Record {
		return nil
	}
	if _, _, err := k.checkHosts(ctx, p); err != nil && api.KindOf(err) != api.KindUnknown {
		return err
	}
	vg, err := k.SharedVGs().RecordVG(ctx, p.newNames())
	if err != nil {
		return err
	}
	return p.Lost.Renew(ctx, k.Deps, w, p.UUID, p.Name, vg)
}

// lockStranded keeps other hosts from starting the guest on the intact volumes of a VG that lacks a LUN. If the leases were
// on that LUN, no host can lock them.
func (k restorer) lockStranded(ctx context.Context, w activation.Owner, p plan) error {
	for _, name := range p.Stranded {
		_, err := k.Engine.Acquire(ctx, w, name, model.RoleWritable)
		if record.Locked(err) {
			return err
		}
		tolerate.Warn(ctx, "lock "+name, err)
	}
	return nil
}

// checkStillIntended fails if another host has given up or repeated an interrupted restore. No previous volume may be left to show that.
func (k restorer) checkStillIntended(ctx context.Context, w activation.Owner, p plan) error {
	if !p.Lost.Any() || k.Intents().HoldsRecord(w, p.UUID) {
		return nil
	}
	rec, err := k.Records().Read(ctx, p.UUID, "")
	if errors.Is(err, record.ErrNone) {
		return nil
	}
	if err != nil {
		return err
	}
	intent, err := record.Intents.Read(rec)
	if err == nil && intent.Command != w.Key {
		return refuse.InUse("another host has started or restored the guest since the command was interrupted")
	}
	return err
}

// losesSnapshots reports whether a tree has a layer that no snapshot command can use or remove.
func (p plan) losesSnapshots(tree *chain.Tree) bool {
	for _, layer := range tree.Layers {
		if p.Lost.Strands(layer.Volume) {
			return true
		}
	}
	return false
}

func (p plan) newNames() (names []string) {
	for _, d := range p.Disks {
		names = append(names, d.To)
	}
	return names
}
