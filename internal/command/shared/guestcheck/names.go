package guestcheck

import (
	"context"
	"time"

	"golang.org/x/sync/semaphore"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/profile"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/peer/hosts"
	"virtlvm/internal/san/lease"
)

// Names keeps simultaneous commands from giving two guests the same name.
//
// Steps:
//  1. A command announces itself. It claims the name with a tag on a new volume, or else locks the record of the cluster.
//  2. It reads the claims of others. One without that lock also reads whether anybody has it, and then takes it too.
//  3. It asks the hosts whether the name is in use, and defines the guest.
//  4. It ends its announcement. The tag goes when the volume is committed.
//
// Of two rivals, at least one therefore sees the other in step 2, or its guest in step 3. Between two claims, the command with the
// greater key fails, and the other waits until that has ended. A command without a claim fails for any claim.
//
// After a crash: a claim counts only while its volume is locked, so it ends with the leases of its host, as the lock does.
type Names struct {
	Host   string
	Engine interface {
		hosts.Lister
		Hosts(ctx context.Context) (map[string]map[string]lease.Host, error)
		ManagedVolumes(ctx context.Context) ([]model.Volume, error)
		Free(ctx context.Context, w activation.Owner, v model.Volume, role model.Role) error
	}
	Peers    api.Caller
	Profiles profile.Store
	// Turn admits one command of this host at a time to the lock.
	Turn    *semaphore.Weighted
	Records record.Store
	OpenVGs func(context.Context) ([]string, error)
}

// namesTimeout bounds the wait for each of the local turn and the record of the cluster.
const namesTimeout = time.Minute

// WithName calls publish, which checks a name and then defines a guest with it, while no other command in the cluster does so. An
// error of kind unknown means that the caller must try again.
func (n Names) WithName(ctx context.Context, w activation.Owner, name string, publish func() error) error {
	unlessClaimed := func() error {
		if err := n.CheckUnclaimed(ctx, w, name); err != nil {
			return err
		}
		return publish()
	}
	view.Refresh(ctx)
	if n.claimSuffices(ctx, w, name) {
		return unlessClaimed()
	}
	return n.WithLock(ctx, w, unlessClaimed)
}

// WithLock is WithName for a command without a claim. publish must itself call CheckUnclaimed before it takes a name.
func (n Names) WithLock(ctx context.Context, w activation.Owner, publish func() error) error {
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
