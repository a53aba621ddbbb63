package snapshot

import (
	"context"
	"strings"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/command/shared/jobrun"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/libvirt/domain"
)

// A live merge commits a top layer into a base that the running guest reads. QEMU copies the data, in a block job.
//
// Steps:
//  1. Acquire the top layer, its overlays and the base exclusively. Check the step again, and make room in the base.
//  2. Remove the bitmaps that the commit cannot preserve, and let QEMU write the base.
//  3. Store the state with the snapshot marked as damaged, start the block job, and store mergeState.BlockJob.
//  4. If the top layer has overlays, the job ends by itself, and QEMU drops that layer from the chain. Store
//     mergeState.Binding, relink the overlays, and update the definitions on all hosts.
//     If the guest writes the top layer, the job keeps both layers synchronized. Store Binding and PivotHost, tag the top
//     layer as superseded, pause the guest, and pivot it to the base.
//  5. Apply the step. Only then resume the guest.
//  6. Promote the base: after a pivot, update the definitions and remove its frozen tags.
//
// Commit point: the write of the record in step 5. The pause ensures that the top layer has all writes until then.
//
// After a crash: the block job outlives the daemon, and the gate keeps a paused guest from being resumed. When the daemon
// returns, liveStateOf tells from the guest's chain where to continue. A crash of the host ends the guest and the job. Before
// the commit point, a repeated or resumed deletion then commits offline, and Recover returns the guest to the top layer,
// unless a definition shows that the pivot has happened. After the commit point, both continue with step 6.

// liveState is where a live merge stands. It follows from the stored mergeState and from the disk of the running guest.
type liveState int

const (
	// liveNotStarted means that the chain is as the tree describes it, and that no block job is recorded.
	liveNotStarted liveState = iota
	// liveCopying means that the block job is running, and cannot be pivoted now.
	liveCopying
	// liveReadyToPivot means that the job keeps the base synchronized with the top layer, which the guest writes.
	liveReadyToPivot
	// livePivoted means that the guest has the base as its top image.
	livePivoted
	// liveCommitted means that the job has ended, and has removed the top layer from the middle of the chain.
	liveCommitted
	// liveFailed means that the recorded job has ended without changing the chain.
	liveFailed
	// liveDisturbed means that something else has changed the chain or runs a job on it.
	liveDisturbed
)

// liveDisk is the disk through which the running guest reads the base. A depth is a position in its chain, where 0 is the
// image that the guest writes.
type liveDisk struct {
	domain.Disk
	baseDepth int
	topDepth  int // or notInChain
}

// notInChain is the depth of a layer that a disk does not have.
const notInChain = -1

// liveStateOf derives the state of the merge.
func (m *merger) liveStateOf(disk liveDisk) liveState {
	if m.mayHaveStarted() {
		switch {
		case disk.baseDepth == 0:
			return livePivoted
		case m.cmd.Cancelled == "" && m.mirrorsToBase(disk):
			return liveReadyToPivot
		case committing(disk.Disk):
			return liveCopying
		case disk.topDepth == notInChain:
			return liveCommitted
		}
	}

	switch {
	case disk.Job.Type != "" || !m.matchesTree(disk):
		return liveDisturbed
	case m.BlockJob:
		return liveFailed
	}
	return liveNotStarted
}

// mirrorsToBase reports whether a block commit has synchronized the base with the top layer, which the guest writes.
func (m *merger) mirrorsToBase(disk liveDisk) bool {
	synchronized := committing(disk.Disk) && disk.MirrorReady
	if !synchronized || disk.topDepth != 0 {
		return false
	}
	return m.depthOf(domain.Disk{Source: *disk.Mirror}, m.Base) == 0
}

// matchesTree reports whether a disk has the top layer directly above the base, and writes it exactly if the tree says so.
func (m *merger) matchesTree(disk liveDisk) bool {
	if disk.topDepth == notInChain || disk.topDepth != disk.baseDepth-1 {
		return false
	}
	guestWritesTop := disk.topDepth == 0
	return guestWritesTop == m.guest.Writable(m.Top.Path)
}

// committing reports whether a disk has a block commit, of its top image or of a lower one.
func committing(disk domain.Disk) bool { return strings.HasSuffix(disk.Job.Type, "commit") }

// liveDisk returns the disk through which the running guest reads the base, as it was last observed.
func (m *merger) liveDisk() (_ liveDisk, found bool) {
	if !m.guest.running {
		return liveDisk{}, false
	}
	for _, disk := range writable(m.guest.dom) {
		if depth := m.depthOf(disk, m.Base); depth != notInChain {
			return liveDisk{Disk: disk, baseDepth: depth, topDepth: m.depthOf(disk, m.Top)}, true
		}
	}
	return liveDisk{}, false
}

// depthOf returns the position of a layer in the chain of a disk, where 0 is the top, or else notInChain.
func (k deletion) depthOf(disk domain.Disk, layer chain.Layer) int {
	for depth, source := range append([]domain.Source{disk.Source}, disk.Backing...) {
		isLayer, _ := k.GuestDisks().IsAt(source, layer.Volume, layer.ID) //nolint:errcheck // an active layer can always be resolved
		if isLayer {
			return depth
		}
	}
	return notInChain
}

// reobserve returns the live disk after libvirt has processed all earlier requests, even those that timed out.
func (m *merger) reobserve(ctx context.Context) (liveDisk, error) {
	previous, _ := m.liveDisk()
	_, err := m.Virt.BlockJob(ctx, m.guest.UUID, previous.Target)
	if kind.IsTransient(ctx, err) {
		return liveDisk{}, err
	}

	_ = m.rereadDomain(m.guest) //nolint:errcheck // without the guest, the disk is not found
	disk, found := m.liveDisk()
	if !found { // the next call of Finish finds the reason
		return liveDisk{}, errMerging
	}
	return disk, nil
}

// commitLive takes the next action of a live merge.
func (m *merger) commitLive(ctx context.Context) error {
	disk, err := m.reobserve(ctx)
	if err != nil {
		return err
	}

	switch m.liveStateOf(disk) {
	case liveNotStarted:
		return m.startLive(ctx, disk)
	case liveCopying:
		if err := m.checkNotCancelled(); err != nil {
			return err
		}
		return errMerging
	case liveReadyToPivot:
		return m.pivot(ctx, disk.Target)
	case livePivoted:
		return m.apply(ctx)
	case liveCommitted:
		return m.switchOver(ctx)
	case liveFailed:
		if err := m.checkNotCancelled(); err != nil {
			return err
		}
		return refuse.InUse("the block commit of disk %s failed or was aborted; check the free space in %s and libvirt's log",
			disk.Target, managedlv.VGOf(m.Base.Volume))
	default: // liveDisturbed
		return refuse.InUse("disk %s has another block job, or its backing chain was changed with virsh", disk.Target)
	}
}

// startLive prepares the base and starts the block job.
func (m *merger) startLive(ctx context.Context, disk liveDisk) error {
	if err := m.PausedGuests().ActivatePaused(ctx, m.guest.UUID); err != nil {
		return err
	}
	if err := m.prepareBase(ctx); err != nil {
		return err
	}
	if err := m.pruneLive(ctx, disk.Target); err != nil {
		return err
	}

	// QEMU also updates the header of the image above the top layer. Backing begins at depth 1.
	written := []string{m.Base.Path}
	if aboveDepth := disk.topDepth - 1; aboveDepth >= 1 {
		written = append(written, disk.Backing[aboveDepth-1].Path)
	}
	if err := m.Virt.Confine(ctx, m.guest.UUID, disk.Target, written...); err != nil {
		return err
	}

	previousDamage := m.guest.Find(m.plan.Name).Damage
	if err := m.invalidate(ctx); err != nil {
		return err
	}
	if err := m.Virt.BlockCommit(ctx, m.guest.UUID, disk.Target, disk.topDepth); err != nil {
		if !kind.IsTransient(ctx, err) && m.neverStarted(ctx, disk.topDepth) {
			m.guest.Find(m.plan.Name).Damage = previousDamage
		}
		return err
	}

	m.BlockJob = true
	return m.store(ctx)
}

// neverStarted reports whether a refused commit has certainly not started: the guest still runs, with its chain and no job.
func (m *merger) neverStarted(ctx context.Context, topDepth int) bool {
	disk, err := m.reobserve(ctx)
	return err == nil && !committing(disk.Disk) && disk.topDepth == topDepth
}

// pivot switches the guest to the base, and applies the step while the guest is paused.
func (m *merger) pivot(ctx context.Context, target string) error {
	m.Binding = true
	m.BlockJob = true
	m.PivotHost = m.Host
	if err := m.store(ctx); err != nil {
		return err
	}
	if err := m.retag(ctx, m.Top, []string{model.TagSuperseded}, nil); err != nil {
		return err
	}
	return m.diskSwitch().Run(ctx, []string{target}, m.applyIfPivoted)
}

// applyIfPivoted applies the step if the guest has the base as its top image, and otherwise returns errMerging.
func (m *merger) applyIfPivoted(ctx context.Context) error {
	disk, err := m.reobserve(ctx)
	if err != nil {
		return err
	}
	if disk.baseDepth != 0 {
		return errMerging
	}
	return m.apply(ctx)
}

// diskSwitch returns the switch that pauses, pivots and resumes the guest. It records the pause in the merge state.
func (m *merger) diskSwitch() guestdisk.Switch {
	return guestdisk.Switch{Virt: m.Virt, Gate: m.Engine, Guests: m.Guests, Log: m.Log, UUID: m.guest.UUID, Paused: &m.Paused, Save: m.store}
}

// stopJobs ensures that nothing writes the base any more, and undoes the preparations for a pivot.
func (m *merger) stopJobs(ctx context.Context) error {
	if m.Job != "" {
		_, err := jobrun.Result(ctx, m.Jobs, m.Job)
		return err
	}
	if _, live := m.liveDisk(); !live || !m.mayHaveStarted() {
		return nil
	}

	disk, err := m.abortBlockCommit(ctx)
	if err != nil {
		return err
	}
	// The commit may have completed regardless. The next call of Finish then continues with the step, unless that stays
	// pending anyway and the command has not paused the guest.
	completed := disk.topDepth == notInChain
	canWaitForRepetition := m.Binding && !m.Paused
	if completed && !canWaitForRepetition {
		return errMerging
	}

	tolerate.Warn(ctx, "revoke the write access of the failed merge", m.Virt.Confine(ctx, m.guest.UUID, disk.Target))
	if disk.topDepth != 0 {
		return nil
	}

	// The guest stays on the top layer.
	if err := m.diskSwitch().Resume(ctx); err != nil {
		return err
	}
	m.Binding = false
	return m.retag(ctx, m.Top, nil, []string{model.TagSuperseded})
}

// abortBlockCommit aborts the block commit of the live disk, if it has one, and returns the disk as it is afterwards. It
// returns errMerging if the job has not ended yet.
func (m *merger) abortBlockCommit(ctx context.Context) (liveDisk, error) {
	disk, err := m.reobserve(ctx)
	if err != nil {
		return liveDisk{}, err
	}
	if !committing(disk.Disk) {
		return disk, nil
	}

	if err := m.Virt.AbortBlockJob(ctx, m.guest.UUID, disk.Target); err != nil {
		return liveDisk{}, err
	}
	disk, err = m.reobserve(ctx)
	if err != nil {
		return liveDisk{}, err
	}
	if committing(disk.Disk) {
		return liveDisk{}, errMerging
	}
	return disk, nil
}
