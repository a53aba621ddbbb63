package snapshot

import (
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/command/shared/jobrun"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
)

// An offline merge commits layers that no running guest has open. qemu-img copies the data, in a job.
//
// Steps:
//  1. Acquire the top layer, its overlays and the base exclusively. Check the step again, and make room in the base. A raw
//     base that must grow is tagged as incomplete until a job of its own has zeroed the new space.
//  2. Store the ID of the job, with the snapshot marked as damaged. Start the job, which removes the bitmaps that cannot be
//     preserved, commits the data, and merges the other bitmaps.
//  3. When the job has succeeded, store mergeState.Binding. If the top layer has overlays, relink them to the base, and update
//     the definitions on all hosts. If it is the top image of a disk, tag it as superseded.
//  4. Apply the step.
//  5. Promote the base: if it is now the top image of a disk, update the definitions and remove its frozen tags.
//
// Commit point: the write of the record in step 4.
//
// After a crash: the job outlives the daemon, and Finish continues when that returns. The result of the job counts only if
// the command has kept its holds; otherwise the commit is repeated. After a crash of the host, a repeated or resumed deletion
// does the same. Recover copies nothing. Before the commit point, it undoes an unfinished zeroing and step 3, so that the guest
// starts with the top layer. After it, it performs step 5.

// Phases of a deletion that run as jobs.
const (
	phaseMerge = "merging"
	phaseZero  = "zeroing"
)

// currentJob returns the ID of the running job of a phase, or else the first unused ID.
func (k deletion) currentJob(ctx context.Context, key, phase string) (id string, running bool, err error) {
	for n := 1; ; n++ {
		id := command.JobID(key, fmt.Sprint(phase[:1], n))
		report, err := k.Jobs.Status(ctx, id)
		running := report.State == job.Running
		unused := report.Why == job.Missing
		if err != nil || running || unused {
			return id, running, err
		}
	}
}

// startJob records a job and starts it. It returns errMerging if that succeeds.
func (m *merger) startJob(ctx context.Context, phase string, steps []job.Step) error {
	id, _, err := m.currentJob(ctx, m.cmd.Key, phase)
	if err != nil {
		return err
	}
	m.Job = id
	if err := m.invalidate(ctx); err != nil {
		return err
	}

	err = m.Jobs.Start(ctx, job.Job{
		ID:          id,
		Description: fmt.Sprintf("virtlvm: merge %s into %s", m.Top.Volume, m.Base.Volume),
		Steps:       step.WithKey(steps, m.Top.Encryption),
	})
	if err != nil {
		return err
	}
	return errMerging
}

// jobDone reports whether the recorded job has succeeded. Without an error, a job that has not is yet to be started.
func (m *merger) jobDone(ctx context.Context) (bool, error) {
	if m.Job == "" {
		return false, nil
	}
	report, err := jobrun.Result(ctx, m.Jobs, m.Job)
	if err != nil {
		return false, err
	}

	canRepeat := report.State == job.Gone && report.Why != job.Lost
	switch {
	case report.OK():
		return true, nil
	case canRepeat:
		return false, nil
	}
	reason := jobrun.FailureReason(m.Jobs, command.Command{Key: m.Job, Cancelled: m.cmd.Cancelled}, report, nil)
	return false, refuse.InUse("cannot write %s: %s", m.Base.Volume, reason)
}

// commitOffline takes the next action of an offline merge.
func (m *merger) commitOffline(ctx context.Context) error {
	done, err := m.attemptSucceeded(ctx)
	if err != nil {
		return err
	}
	if done && !m.zeroing() { // otherwise the job has only zeroed the base
		return m.switchOver(ctx)
	}

	if err := m.prepareBase(ctx); err != nil {
		return err
	}
	layers := m.guest.Chain(m.Top.Path)
	belowBase := layers[2:]
	if err := m.Sources().AcquireLayers(ctx, m.guest.work, storageLayers(belowBase)); err != nil {
		return err
	}

	before, after, err := m.bitmapSteps(ctx)
	if err != nil {
		return err
	}
	commit := job.Step{
		Argv:  []string{"qemu-img", "commit", "-p", "-d", "-t", "none", imageName(layers...)},
		Phase: phaseMerge + " " + m.Top.Volume,
		Bytes: m.plan.Size,
	}
	return m.startJob(ctx, phaseMerge, slices.Concat(job.Steps("", before...), []job.Step{commit}, job.Steps("", after...)))
}

// attemptSucceeded reports whether the last attempt has succeeded: the recorded job, or else the pivot of a live merge.
func (m *merger) attemptSucceeded(ctx context.Context) (bool, error) {
	if m.Job == "" && m.pivotBegun() {
		return m.pivotIsRecorded(ctx)
	}
	return m.jobDone(ctx)
}

// pivotIsRecorded reports whether libvirt has recorded a pivot in the definition of a guest that has since stopped. The guest
// may have been resumed manually, so the commit must not be repeated. A true result is valid even with an error.
func (m *merger) pivotIsRecorded(ctx context.Context) (bool, error) {
	content, err := m.describePrivate(ctx, m.guest, m.Base)
	recorded := slices.ContainsFunc(content.Uses, func(use api.VolumeUse) bool {
		return use.Host == m.PivotHost && use.Part == api.PartDisk
	})
	return recorded, err
}

func storageLayers(layers []chain.Layer) []storage.Layer {
	var all []storage.Layer
	for _, layer := range layers {
		all = append(all, storage.Layer{Image: layer.Image, Volume: layer.Volume})
	}
	return all
}

// imageName names exactly the given layers, top first, for qemu-img.
func imageName(layers ...chain.Layer) string {
	all := storageLayers(layers)
	return qemuimg.ChainName(all[0], all[1:])
}

// driverOf returns the format of a layer as QEMU names it.
func driverOf(layer chain.Layer) string {
	if layer.Format == storage.Raw && layer.Encryption.Format != "" {
		return storage.LUKS
	}
	return layer.Format
}
