package record

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/engine/activation"
)

// ErrNoPlace means that the cluster has no record, and that no volume group takes one.
var ErrNoPlace = errors.New("cannot create the record of the cluster")

// WithCluster calls use while the record of the cluster is locked. A missing record is created in the first of vgs that
// takes it, and an empty one is removed afterwards. The error is of kind unknown if others keep the lock beyond timeout.
func (s Store) WithCluster(ctx context.Context, w activation.Owner, vgs []string, timeout time.Duration, use func(*Writer) error) error {
	wr, err := s.lockCluster(ctx, w, vgs, timeout)
	if err == nil { // the lock has emptied the view
		err = use(wr)
		// An empty record is harmless, and its next user removes it.
		tolerate.Log(ctx, "remove the empty record of the cluster", wr.RemoveIfEmpty(ctx))
	}
	s.Engine.ReleaseVolume(context.WithoutCancel(ctx), w, model.RecordLV(model.ClusterRecord))
	return err
}

func (s Store) lockCluster(ctx context.Context, w activation.Owner, vgs []string, timeout time.Duration) (*Writer, error) {
	defer api.WaitingFor(ctx, "the record of the cluster")()
	for deadline := time.Now().Add(timeout); ; view.Refresh(ctx) {
		wr, busy, err := s.tryCluster(ctx, w, vgs)
		if !busy {
			return wr, err
		}
		if !time.Now().Before(deadline) {
			return nil, api.WrapError(api.KindUnknown, fmt.Sprintf("the record of the cluster is being updated: %v", cmp.Or(errors.Unwrap(err), err)), err)
		}
		if !wait.Sleep(ctx, time.Second/2+rand.N(2*time.Second)) { //nolint:gosec // jitter, so that contenders drift apart
			return nil, ctx.Err()
		}
	}
}

// tryCluster is busy if another command holds, creates, moves or removes the record.
func (s Store) tryCluster(ctx context.Context, w activation.Owner, vgs []string) (wr *Writer, busy bool, err error) {
	v, err := s.locate(ctx, model.ClusterRecord, "")
	if err == nil {
		wr, err = s.Open(ctx, w, model.ClusterRecord, "", "")
		wasRemoved := errors.Is(err, ErrNone) || vanished(err)
		isContended := Locked(err) || errors.Is(err, ErrMoved) || wasRemoved
		return wr, err != nil && (isContended || s.gone(ctx, v)), err
	}
	if !errors.Is(err, ErrNone) || len(vgs) == 0 {
		return nil, Locked(err), err
	}
	for _, vg := range vgs {
		wr, err = s.Open(ctx, w, model.ClusterRecord, "", vg)
		if err != nil { // otherwise the view has only what was read under the lock
			view.Refresh(ctx)
		}
		switch _, unique := s.locate(ctx, model.ClusterRecord, ""); {
		case err == nil && unique == nil:
			return wr, false, nil
		case err == nil: // another host has created one in another VG
			return nil, true, errors.Join(unique, wr.RemoveIfEmpty(ctx))
		case !errors.Is(unique, ErrNone), vanished(err), strings.Contains(err.Error(), "already exists"): // as LVM says it
			return nil, true, err
		}
	}
	return nil, false, fmt.Errorf("%w: %w", ErrNoPlace, err)
}

// Locked reports whether an error means that a guest or another command holds a volume.
func Locked(err error) bool {
	kind := api.KindOf(err)
	return kind == api.KindHeld || kind == api.KindInUse
}

// vanished reports whether the record of the cluster, rather than its VG, was not found. LVM says which only in its text.
func vanished(err error) bool {
	return api.KindOf(err) == api.KindNotFound && strings.Contains(err.Error(), model.RecordLV(model.ClusterRecord))
}
