package snapshot

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/libvirt/domain"
)

func committing(d domain.Disk) bool { return strings.HasSuffix(d.Job.Type, "commit") }

// liveDisk returns the disk through which the running guest reads the base, and the depth of the base, or else -1.
func (m *merger) liveDisk() (domain.Disk, int) {
	if m.s.running {
		for _, d := range writable(m.s.dom) {
			if depth := m.depthOf(d, m.Base); depth >= 0 {
				return d, depth
			}
		}
	}
	return domain.Disk{}, -1
}

// depthOf returns the position of a layer in the chain of a disk, where 0 is the top, or else -1.
func (k deletion) depthOf(d domain.Disk, l chain.Layer) int {
	return slices.IndexFunc(append([]domain.Source{d.Source}, d.Backing...), func(s domain.Source) bool {
		at, _ := k.IsAt(s, l.Volume, l.ID) //nolint:errcheck // an active layer can always be resolved
		return at
	})
}

// reobserve is liveDisk after libvirt has processed all earlier requests, even those that timed out.
func (m *merger) reobserve(ctx context.Context) (domain.Disk, int, error) {
	d, _ := m.liveDisk()
	if _, err := m.Virt.BlockJob(ctx, m.s.UUID, d.Target); deps.Retryable(ctx, err) {
		return d, 0, err
	}
	m.s.dom, m.s.running, _ = m.Local().Find(m.s.Guest) //nolint:errcheck // without the guest, the disk is not found
	d, depth := m.liveDisk()
	if depth < 0 { // the next call of Finish finds the reason
		return d, 0, errMerging
	}
	return d, depth, nil
}

func (m *merger) commitLive(ctx context.Context) error {
	d, depth, err := m.reobserve(ctx)
	top := m.depthOf(d, m.Top)
	switch started := m.Size > 0; {
	case err != nil:
		return err
	case started && depth == 0:
		return m.apply(ctx)
	case started && committing(d) && d.MirrorReady && m.c.Cancelled == "" && top == 0 && m.depthOf(domain.Disk{Source: *d.Mirror}, m.Base) == 0:
		return m.pivot(ctx, d.Target)
	case started && committing(d):
		return cmp.Or(m.cancelled(), errMerging)
	case started && top < 0:
		return m.switchOver(ctx)
	case top < 0 || top != depth-1 || d.Job.Type != "" || (top == 0) != m.s.Writable(m.Top.Path):
		return deps.InUse("disk %s has another block job, or its backing chain was changed with virsh", d.Target)
	case m.BlockJob:
		return cmp.Or(m.cancelled(), deps.InUse("the block commit of disk %s failed or was aborted; check the free space in %s and libvirt's log", d.Target, deps.VGOf(m.Base.Volume)))
	}
	return m.startLive(ctx, d, top)
}

func (m *merger) startLive(ctx context.Context, d domain.Disk, depth int) error {
	if err := m.ActivatePaused(ctx, m.s.UUID); err != nil {
		return err
	}
	if err := m.prepareBase(ctx); err != nil {
		return err
	}
	if err := m.pruneLive(ctx, d.Target); err != nil {
		return err
	}
	written := []string{m.Base.Path}
	if depth > 1 { // QEMU updates the header of the image above the top layer
		written = append(written, d.Backing[depth-2].Path)
	}
	if err := m.Virt.Confine(ctx, m.s.UUID, d.Target, written...); err != nil {
		return err
	}
	damage := m.s.Find(m.plan.Name).Damage
	if err := m.invalidate(ctx); err != nil {
		return err
	}
	if err := m.Virt.BlockCommit(ctx, m.s.UUID, d.Target, depth); err != nil {
		if !deps.Retryable(ctx, err) && m.untouched(ctx, depth) {
			m.s.Find(m.plan.Name).Damage = damage
		}
		return err
	}
	m.BlockJob = true
	return m.store(ctx)
}

// untouched reports whether a refused commit has certainly not started: the guest still runs, with its chain and no job.
func (m *merger) untouched(ctx context.Context, depth int) bool {
	d, _, err := m.reobserve(ctx)
	return err == nil && !committing(d) && m.depthOf(d, m.Top) == depth
}

// pivot switches the guest to the base.
func (m *merger) pivot(ctx context.Context, target string) error {
	m.Binding, m.BlockJob, m.PivotHost = true, true, m.Host
	if err := m.store(ctx); err != nil {
		return err
	}
	if err := m.retag(ctx, m.Top, []string{model.TagSuperseded}, nil); err != nil {
		return err
	}
	return m.switcher().Run(ctx, []string{target}, func(ctx context.Context) error {
		if _, depth, err := m.reobserve(ctx); err != nil || depth != 0 {
			return cmp.Or(err, errMerging)
		}
		return m.apply(ctx)
	})
}

func (m *merger) switcher() deps.Switch {
	return deps.Switch{Virt: m.Virt, Gate: m.Engine, Guests: m.Guests, Log: m.Log, UUID: m.s.UUID, Paused: &m.Paused, Save: m.store}
}

// stopJobs ensures that nothing writes the base any more, and undoes the preparations for a pivot.
func (m *merger) stopJobs(ctx context.Context) error {
	if m.Job != "" {
		_, err := deps.JobResult(ctx, m.Jobs, m.Job)
		return err
	}
	if _, depth := m.liveDisk(); depth < 0 || m.Size == 0 {
		return nil
	}
	d, _, err := m.reobserve(ctx)
	if err == nil && committing(d) {
		if err = m.Virt.AbortBlockJob(ctx, m.s.UUID, d.Target); err == nil {
			d, _, err = m.reobserve(ctx)
		}
	}
	top := m.depthOf(d, m.Top)
	if err != nil || committing(d) || top < 0 && (!m.Binding || m.Paused) { // the commit may have completed regardless
		return cmp.Or(err, errMerging)
	}
	tolerate.Warn(ctx, "revoke the write access of the failed merge", m.Virt.Confine(ctx, m.s.UUID, d.Target))
	if top != 0 {
		return nil
	}
	if err := m.switcher().Resume(ctx); err != nil {
		return err
	}
	m.Binding = false
	return m.retag(ctx, m.Top, nil, []string{model.TagSuperseded})
}
