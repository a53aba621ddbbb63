package growth

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/san/lvm"
)

// During a live migration, the source's device must never be larger than the destination's: QEMU would continue there
// with a truncated image. lvextend grows the local device at once, so the destination runs it.

// ErrDestination means that the destination of a migration is unreachable.
var ErrDestination = errors.New("the destination of the migration cannot extend it")

const destinationTimeout = 45 * time.Second

// AwaitExtensions waits for the running extensions of a guest's volumes. The source calls it after it has marked the
// holds as migrating, and before the destination activates the volumes.
func (x *Extender) AwaitExtensions(ctx context.Context, uuid string) error {
	for _, h := range x.Holds.HoldsBy(uuid) {
		unlock, err := x.lock(ctx, h.Target())
		if err != nil {
			return err
		}
		unlock()
	}
	return nil
}

func (x *Extender) extendMigrating(ctx context.Context, h model.Hold, size int64) (int64, error) {
	if handoff.Stale(h) { // reloading the table would end the isolation
		return 0, api.NewError(api.KindBusy, h.Name+" belongs to a stale source domain on "+x.Host)
	}
	calling, cancel := context.WithTimeout(ctx, destinationTimeout)
	defer cancel()
	request := api.ExtendRequest{UUID: h.Owner, VGUUID: h.Volume.VG, LVUUID: h.Volume.LV, Volume: h.Name, Size: size}
	switch answer, err := api.CallExtend.Do(calling, x.Remote.Idempotent(), h.Grant.Peer, request); {
	case err == nil && answer.Unused:
		return x.extendHere(ctx, h.Target(), size)
	case err == nil:
		return x.run(ctx, "refresh", lvm.RefreshCmd(h.Name), h.Target(), answer.Size)
	case !api.Answered(err), executor.Unreachable(err):
		return 0, fmt.Errorf("%w: %w", ErrDestination, err)
	default:
		return 0, err
	}
}

// ExtendIncoming answers api.CallExtend.
func (x *Extender) ExtendIncoming(ctx context.Context, peer string, q api.ExtendRequest) (a api.ExtendAnswer, err error) {
	if q.Command != "" {
		a.Size, err = x.extendCopy(ctx, q)
		return a, err
	}
	id := model.VolumeID{VG: q.VGUUID, LV: q.LVUUID}
	for _, h := range x.Holds.HoldsOf(id) {
		if h.Owner == q.UUID && h.Phase == model.PhaseIncoming && h.Grant.Peer == peer {
			a.Size, err = x.Extend(ctx, h.Target(), q.Size)
			return a, err
		}
	}
	// Once QEMU exists, the migration activates no further volume.
	if snap, err := x.Guests.Observe(); err == nil && snap.Liveness(q.UUID, "") == running.Alive {
		if _, err := x.Size(model.Volume{ID: id}); errors.Is(err, errInactive) {
			return api.ExtendAnswer{Unused: true}, nil
		}
	}
	return a, api.Errorf(api.KindBusy, "%s does not hold %s for a migration from %s", x.Host, q.Volume, peer)
}

// extendCopy extends a volume into which a migration copies a disk.
func (x *Extender) extendCopy(ctx context.Context, q api.ExtendRequest) (int64, error) {
	held := x.Writable()
	i := slices.IndexFunc(held, func(v model.Volume) bool { return v.Name() == q.Volume })
	if i < 0 {
		return 0, api.NewError(api.KindBusy, x.Host+" does not hold "+q.Volume)
	}
	if size, err := x.Size(held[i]); err != nil || size >= q.Size {
		return size, err
	}
	switch v, err := x.Describe(ctx, held[i]); {
	case err != nil:
		return 0, err
	case !v.HasTag(model.TagCommand + q.Command):
		return 0, api.NewError(api.KindForbidden, q.Volume+" was not created by command "+q.Command)
	default:
		return x.Extend(ctx, v, q.Size)
	}
}
