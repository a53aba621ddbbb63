package snapshot

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
)

// Phases of a deletion that run as jobs.
const (
	phaseMerge = "merging"
	phaseZero  = "zeroing"
)

// currentJob returns the ID of the running job of a phase, or else the first unused ID.
func (k deletion) currentJob(ctx context.Context, key, phase string) (id string, running bool, err error) {
	for n := 1; ; n++ {
		id = command.JobID(key, fmt.Sprint(phase[:1], n))
		if r, err := k.Jobs.Status(ctx, id); err != nil || r.State == job.Running || r.Why == job.Missing {
			return id, r.State == job.Running, err
		}
	}
}

func (m *merger) startJob(ctx context.Context, phase string, steps []job.Step) error {
	id, _, err := m.currentJob(ctx, m.c.Key, phase)
	if err != nil {
		return err
	}
	m.Job = id
	if err := m.invalidate(ctx); err != nil {
		return err
	}
	job := job.Job{ID: id, Description: fmt.Sprintf("virtlvm: merge %s into %s", m.Top.Volume, m.Base.Volume), Steps: step.WithKey(steps, m.Top.Encryption)}
	return cmp.Or(m.Jobs.Start(ctx, job), errMerging)
}

// jobDone reports whether the recorded job has succeeded. Without an error, a job that has not is yet to be started.
func (m *merger) jobDone(ctx context.Context) (bool, error) {
	if m.Job == "" {
		return false, nil
	}
	r, err := deps.JobResult(ctx, m.Jobs, m.Job)
	if err != nil || r.OK() || r.State == job.Gone && r.Why != job.Lost {
		return r.OK(), err
	}
	return false, deps.InUse("cannot write %s: %s", m.Base.Volume, deps.FailureReason(m.Jobs, command.Command{Key: m.Job, Cancelled: m.c.Cancelled}, r, nil))
}

// commitOffline commits layers that no running guest has open.
func (m *merger) commitOffline(ctx context.Context) error {
	done, err := m.jobDone(ctx)
	if m.PivotHost != "" && m.Job == "" {
		done, err = m.pivoted(ctx)
	}
	if err != nil {
		return err
	}
	if done && m.ZeroFrom == 0 {
		return m.switchOver(ctx)
	}
	if err := m.prepareBase(ctx); err != nil {
		return err
	}
	layers := m.s.Chain(m.Top.Path)
	if err := m.AcquireLayers(ctx, m.s.work, storageLayers(layers[2:])); err != nil {
		return err
	}
	before, after, err := m.bitmapSteps(ctx)
	if err != nil {
		return err
	}
	commit := []string{"qemu-img", "commit", "-p", "-d", "-t", "none", imageName(layers...)}
	return m.startJob(ctx, phaseMerge, slices.Concat(job.Steps("", before...), []job.Step{{Argv: commit, Phase: phaseMerge + " " + m.Top.Volume, Bytes: m.plan.Size}}, job.Steps("", after...)))
}

// pivoted reports whether libvirt has recorded a pivot in the definition of a guest that has since stopped. The guest
// may have been resumed manually, so the commit must not be repeated.
func (m *merger) pivoted(ctx context.Context) (bool, error) {
	content, err := m.describePrivate(ctx, m.s, m.Base)
	return slices.ContainsFunc(content.Uses, func(u api.VolumeUse) bool { return u.Host == m.PivotHost && u.Part == api.PartDisk }), err
}

func storageLayers(layers []chain.Layer) (all []storage.Layer) {
	for _, l := range layers {
		all = append(all, storage.Layer{Image: l.Image, Volume: l.Volume})
	}
	return all
}

// imageName names exactly the given layers, top first, for qemu-img.
func imageName(layers ...chain.Layer) string {
	all := storageLayers(layers)
	return qemuimg.ChainName(all[0], all[1:])
}

// driverOf returns the format of a layer as QEMU names it.
func driverOf(l chain.Layer) string {
	if l.Format == deps.FormatRaw && l.Encryption.Format != "" {
		return storage.LUKS
	}
	return l.Format
}
