package volume

import (
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/base/batch"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/engine/executor"
)

// maxBatch is the number of requests that share LVM programs. The VG stays locked for all of them, which a start or the
// growth of a volume must await.
const maxBatch = 16

// request is one caller's part of a batch: a change to some volumes of one VG. It fails independently of the others.
type request struct {
	cause *executor.Cause
	vols  []model.Volume
	err   error
}

func newRequest(ctx context.Context, vols []model.Volume) request {
	return request{cause: executor.CauseOf(ctx), vols: vols}
}

func (r *request) common() *request { return r }

type member interface{ common() *request }

// submit queues a request, and returns its result when serve has run for its batch, under the lock of the VG.
func submit[M member](ctx context.Context, ed *Editor, q *batch.Queue[M], own M, serve func(context.Context, []M)) error {
	vg := own.common().vols[0].VG
	if err := ed.Scope.CheckMutable(vg); err != nil {
		return err
	}
	err := q.Do(ctx, ed.Resumed, vg, own, func(take batch.Take[M]) error {
		unlock, err := ed.Queues.Lock(ctx, vg)
		if err != nil {
			return err
		}
		defer unlock()
		serve(view.Ensure(context.WithoutCancel(ctx)), take(mayJoin))
		return nil
	})
	if err != nil {
		return err
	}
	return own.common().err
}

func mayJoin[M member](members []M, next M) bool {
	overlaps := func(m M) bool {
		return slices.ContainsFunc(m.common().vols, func(v model.Volume) bool { return contains(next.common().vols, v) })
	}
	return len(members) < maxBatch && !slices.ContainsFunc(members, overlaps)
}

func contains(vols []model.Volume, v model.Volume) bool {
	return slices.ContainsFunc(vols, func(other model.Volume) bool { return other.ID == v.ID })
}

// pending returns the members that have not failed and still have volumes to change.
func pending[M member](members []M) []M {
	return slices.DeleteFunc(slices.Clone(members), func(m M) bool { return m.common().err != nil || len(m.common().vols) == 0 })
}

func volumesOf[M member](members []M) (vols []model.Volume) {
	for _, m := range members {
		vols = append(vols, m.common().vols...)
	}
	return vols
}

// onBehalfOf attributes a program to the first member, and counts the others.
func onBehalfOf[M member](ctx context.Context, members []M) context.Context {
	first := members[0].common().cause
	if len(members) == 1 {
		return executor.WithCause(ctx, first)
	}
	return executor.WithCause(ctx, &executor.Cause{Text: fmt.Sprintf("%s and %d more", first.Text, len(members)-1)})
}
