package activation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"virtlvm/internal/domain"
	"virtlvm/internal/guests"
	"virtlvm/internal/model"
)

// errNotAdopted means that adoption was deferred to the next pass, so a job cannot be verified yet.
var errNotAdopted = errors.New("the guest has no hold on the volume")

// guardJobs verifies that a guest has exclusive access to every managed volume that its jobs write, and cancels the
// jobs for which it does not. libvirt calls no hook for a job, so this follows adoption, whose result is adoptErr.
func (m *Manager) guardJobs(ctx context.Context, g guests.Guest, doc document, adoptErr error) {
	if !doc.domain.HasJobs() {
		if quiet(g) {
			m.blockJobs.forget(g.UUID)
		}
		return
	}
	safe := true
	for _, disk := range doc.domain.Disks {
		for _, target := range m.jobTargets(g.UUID, disk) {
			if m.blockJobs.isCancelling(guestJob{g.UUID, disk.Job}) {
				safe = false
				break
			}
			err := m.secureTarget(ctx, g.UUID, doc.domain, disk, target)
			safe = safe && err == nil
			if errors.Is(err, errNotAdopted) {
				err = adoptErr
			}
			if err != nil && ctx.Err() == nil {
				m.cancelJob(ctx, g, disk.Job, target.Ref.VG+"/"+target.Ref.LV, err)
			}
		}
	}
	if safe {
		m.blockJobs.setVerified(g.UUID, doc.key)
	}
}

// managedImages returns the declared images of a disk that are in managed VGs, without running LVM.
func (m *Manager) managedImages(disk domain.Disk) (images []located) {
	for _, im := range disk.Images() {
		ref, isLV, err := m.Disks.Resolver.Resolve(im.Source)
		if err == nil {
			ref, err = m.named(ref)
		}
		if err == nil && isLV && m.isOurs(ref.VG) {
			images = append(images, located{Found: domain.Found{Source: im.Source, Role: im.Role, Ref: ref, LV: true}, disk: disk.Target})
		}
	}
	return images
}

// jobTargets returns the managed volumes that a disk's job writes, except those of virtlvm's own commands.
func (m *Manager) jobTargets(uuid string, disk domain.Disk) []located {
	return slices.DeleteFunc(m.managedImages(disk), func(im located) bool {
		return im.Role != model.RoleMirror || m.commandTarget(uuid, disk.Job, im.Ref)
	})
}

// commandTarget reports whether a command holds a job's target exclusively on behalf of a guest. Snapshot commands
// journalled by earlier releases do not record the guest.
func (m *Manager) commandTarget(uuid string, job domain.Job, ref domain.Ref) bool {
	return len(m.holdsWhere(func(h model.Hold) bool {
		_, guest, isCommand := model.CommandOf(h.Owner)
		return isCommand && h.Name == ref.VG+"/"+ref.LV && h.Wanted() == model.ModeEX &&
			(guest == uuid || guest == "" && job.Type == domain.JobBackup)
	})) > 0
}

// adoptionConflict is conflict, except that a job may write a volume that an operator has activated exclusively,
// which is how the target of a copy or backup is prepared. It must be called with m.mu held.
func (m *Manager) adoptionConflict(uuid string, n model.Need) error {
	prepared := n.Role == model.RoleMirror && m.holds[holdKey{model.OwnerOperator, n.Volume.ID}].Wanted() == model.ModeEX
	for k, h := range m.holds {
		if k.volume == n.Volume.ID && k.owner != uuid && k.owner != model.OwnerOperator && h.Phase != model.PhaseEnding {
			prepared = false
		}
	}
	if prepared {
		return nil
	}
	// Ending holds do not count: it is this guest that has the volume open.
	return m.conflict(uuid, n, model.Actual{Lock: model.ModeOff})
}

// secureTarget locks the target of a job exclusively, or returns the reason why the job must not write it.
func (m *Manager) secureTarget(ctx context.Context, uuid string, d *domain.Domain, disk domain.Disk, target located) error {
	images := []located{target}
	if err := m.locate(ctx, images); err != nil || !images[0].managed {
		return err
	}
	need := images[0].need
	for _, other := range d.Disks {
		if other.Target != disk.Target && slices.ContainsFunc(m.managedImages(other), func(im located) bool {
			return im.Ref.Matches(need.Volume.VG, need.Volume.LV, need.Volume.ID.DMUUID())
		}) {
			return fmt.Errorf("disk %s of the same guest also uses it", other.Target)
		}
	}
	if err := m.lockTarget(ctx, uuid, need); err != nil {
		return err
	}
	return m.noOtherOverlays(ctx, disk, need.Volume)
}

// lockTarget applies the exclusive hold that adoption has created, and verifies the lock.
func (m *Manager) lockTarget(ctx context.Context, uuid string, n model.Need) error {
	m.mu.Lock()
	err := m.adoptionConflict(uuid, n)
	if err == nil && len(m.lacking(uuid, []model.Need{n})) > 0 {
		err = errNotAdopted
	}
	m.mu.Unlock()
	if err != nil {
		return err
	}
	v := n.Volume
	if m.claimed(v.VG) {
		m.claimDue(ctx, v.VG)
	}
	m.ensureVG(ctx, v.VG)
	actual, err := m.StateOf(ctx, v)
	if err != nil || actual.Is(model.ModeEX) {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return errors.New(cmp.Or(m.report.reasons[v.ID].text, m.report.vgs[v.VG], "its lock state is "+actual.String()))
}

// noOtherOverlays fails if writing target would change an overlay outside of the disk's chain. That includes
// overlays of the backing images between the disk and target.
func (m *Manager) noOtherOverlays(ctx context.Context, disk domain.Disk, target model.Volume) error {
	disk.Mirror = nil
	chain := m.managedImages(disk)
	if err := m.locate(ctx, chain); err != nil {
		return err
	}
	position := func(v model.Volume) int {
		return slices.IndexFunc(chain, func(im located) bool { return im.need.Volume.ID == v.ID })
	}
	affected := []model.Volume{target}
	for _, im := range chain[:max(0, position(target))] {
		if im.managed && im.Role == model.RoleBacking {
			affected = append(affected, im.need.Volume)
		}
	}
	for _, v := range affected {
		overlays, err := m.Children(ctx, v)
		if err != nil {
			return fmt.Errorf("cannot list the overlays of %s: %w", v.Name(), err)
		}
		if others := slices.DeleteFunc(overlays, func(o model.Volume) bool { return position(o) >= 0 }); len(others) > 0 {
			return fmt.Errorf("%s is also the backing image of %s", v.Name(), few(names(others)))
		}
	}
	return nil
}
