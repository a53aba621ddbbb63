package guestcheck

import (
	"context"
	"time"

	"golang.org/x/sync/semaphore"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/engine/activation"
)

// Names keeps simultaneous commands from giving two guests the same name.
type Names struct {
	// Turn admits one command of this host at a time.
	Turn    *semaphore.Weighted
	Records record.Store
	OpenVGs func(context.Context) ([]string, error)
}

// namesTimeout bounds the wait for each of the local turn and the record of the cluster.
const namesTimeout = time.Minute

// WithNames calls publish, which checks a guest's name and then defines the guest, while no other command in the cluster
// does so. An error of kind unknown means that the caller must try again.
func (n Names) WithNames(ctx context.Context, w activation.Owner, publish func() error) error {
	defer n.awaitTurn(ctx)()
	vgs, unread := n.OpenVGs(ctx)
	tolerate.Log(ctx, "list the volume groups", unread) // the record may exist regardless
	called := false
	err := n.Records.WithCluster(ctx, w, vgs, namesTimeout, func(*record.Writer) error {
		called = true
		return publish()
	})
	if called || kind.IsTransient(ctx, err) {
		return err
	}
	// A full VG or a damaged record must not prevent a restore.
	api.Warn(ctx, api.WarnNotChecked, "", "simultaneous commands may have taken the same name: %v", err)
	return publish()
}

// awaitTurn queues the commands of this host, which would otherwise compete for the record of the cluster with LVM
// calls and pauses. Only that record's lock is needed for safety, so a command that gets no turn in time goes on without.
func (n Names) awaitTurn(ctx context.Context) (end func()) {
	if n.Turn.TryAcquire(1) {
		return func() { n.Turn.Release(1) }
	}
	defer api.WaitingFor(ctx, "the record of the cluster")()
	defer view.Refresh(ctx) // its predecessors create and remove that record
	limited, cancel := context.WithTimeout(ctx, namesTimeout)
	defer cancel()
	if n.Turn.Acquire(limited, 1) != nil {
		return func() {}
	}
	return func() { n.Turn.Release(1) }
}
