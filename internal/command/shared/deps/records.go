package deps

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/engine/activation"
)

// Records returns the store of guest records on the shared storage.
func (d Deps) Records() record.Store { return record.Store{Engine: d.Engine, Root: d.Resolver.Root} }

// Policies returns the store of the backup policies.
func (d Deps) Policies() policy.Store { return policy.Store{Records: d.Records(), Engine: d.Engine} }

// RecordVG selects the VG for a new record of a guest with some images. It prefers that of a disk, because a start lists it.
func (d Deps) RecordVG(ctx context.Context, images []string) (string, error) {
	for _, name := range images {
		if v, err := d.Engine.Lookup(ctx, name); err == nil && !d.Engine.Evacuating(ctx, v.VG) {
			return v.VG, nil
		}
	}
	vgs, err := d.OpenVGs(ctx)
	return cmp.Or(vgs...), err
}

// OpenVGs returns the shared VGs of this host that take new volumes, sorted by name. It fails if there is none.
func (d Deps) OpenVGs(ctx context.Context) ([]string, error) {
	hosts, err := d.Engine.Hosts(ctx)
	if vgs := slices.DeleteFunc(slices.Sorted(maps.Keys(hosts[d.Host])), func(vg string) bool { return d.Engine.Evacuating(ctx, vg) }); len(vgs) > 0 {
		return vgs, nil
	}
	return nil, errors.Join(err, Unsupported("%s has no shared volume group through which it could reach the other hosts; see 'virtlvm status'", d.Host))
}

// namesTimeout bounds the wait for each of the local turn and the record of the cluster.
const namesTimeout = time.Minute

// awaitNamingTurn queues the commands of this host, which would otherwise compete for the record of the cluster with LVM
// calls and pauses. Only that record's lock is needed for safety, so a command that gets no turn in time goes on without.
func (d Deps) awaitNamingTurn(ctx context.Context) (end func()) {
	if d.NamingTurn.TryAcquire(1) {
		return func() { d.NamingTurn.Release(1) }
	}
	defer api.WaitingFor(ctx, "the record of the cluster")()
	defer view.Refresh(ctx) // its predecessors create and remove that record
	limited, cancel := context.WithTimeout(ctx, namesTimeout)
	defer cancel()
	if d.NamingTurn.Acquire(limited, 1) != nil {
		return func() {}
	}
	return func() { d.NamingTurn.Release(1) }
}

// WithNames calls publish, which checks a guest's name and then defines the guest, while no other command in the cluster
// does so. An error of kind unknown means that the caller must try again.
func (d Deps) WithNames(ctx context.Context, w activation.Work, publish func() error) error {
	defer d.awaitNamingTurn(ctx)()
	vgs, unread := d.OpenVGs(ctx)
	tolerate.Log(ctx, "list the volume groups", unread) // the record may exist regardless
	called := false
	err := d.Records().WithCluster(ctx, w, vgs, namesTimeout, func(*record.Writer) error {
		called = true
		return publish()
	})
	if called || Retryable(ctx, err) {
		return err
	}
	// A full VG or a damaged record must not prevent a restore.
	api.Warn(ctx, api.WarnNotChecked, "", "simultaneous commands may have taken the same name: %v", err)
	return publish()
}

// Protected reports whether a guest has delete protection. A damaged record gives none, so that its guest can be deleted.
func (d Deps) Protected(ctx context.Context, uuid string) (bool, error) {
	r, err := d.Records().Read(ctx, uuid, "")
	if errors.Is(err, record.ErrNone) || record.IsDamaged(err) {
		return false, nil
	}
	return r.Protected(), err
}

// NoFreeze reports whether freezing is turned off for a guest. An unreadable record must not prevent a backup.
func NoFreeze(ctx context.Context, d Deps, uuid string) bool {
	r, err := d.Records().Read(ctx, uuid, "")
	tolerate.Warn(ctx, "determine whether freezing is turned off for the guest", err)
	return r.NoFreeze()
}
