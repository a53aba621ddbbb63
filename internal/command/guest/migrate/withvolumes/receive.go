package withvolumes

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/guest/migrate"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/migration"
	"virtlvm/internal/libvirt/domain"
)

// receiver is the destination's side. It keeps no record: the tags of a volume and the name of a temporary file show
// which command may write them.
type receiver struct {
	deps.Deps
	commands sync.Map // key to *sync.RWMutex; a request must not overtake one that has timed out
}

// PeerRoutes returns the requests that the destination answers.
func PeerRoutes(d deps.Deps) []api.PeerRoute {
	r := &receiver{Deps: d}
	return []api.PeerRoute{
		callSees.Handle(r.sees), callPlace.Handle(r.place),
		r.action(callOpen, r.open), r.action(callWrite, r.write), r.action(callSeal, r.seal),
		r.action(callExpect, r.expect), r.action(callCommit, r.commit),
		serve(r, callUsage, r.usage), serve(r, callDiscard, r.discard),
	}
}

// serve runs the requests of a command one at a time, except for writes.
func serve[A any](r *receiver, call api.PeerCall[request, A], do func(context.Context, request) (A, error)) api.PeerRoute {
	return call.Handle(func(ctx context.Context, _ string, q request) (none A, _ error) {
		if err := migrate.CheckCommandKey(q.Key); err != nil {
			return none, err
		}
		entry, _ := r.commands.LoadOrStore(q.Key, &sync.RWMutex{})
		mu := entry.(*sync.RWMutex)
		lock, unlock := mu.TryLock, mu.Unlock
		if call.Path == callWrite.Path {
			lock, unlock = mu.TryRLock, mu.RUnlock
		}
		if !lock() {
			return none, deps.Undetermined("an earlier request of command %s is still in progress", q.Key)
		}
		defer unlock()
		// Erasing a discarded copy can take longer than the source waits.
		return do(context.WithoutCancel(ctx), q)
	})
}

func (r *receiver) action(call api.PeerCall[request, api.None], do func(context.Context, request) error) api.PeerRoute {
	return serve(r, call, func(ctx context.Context, q request) (struct{}, error) { return struct{}{}, do(ctx, q) })
}

// store is where a copy is kept: a volume or a file.
type store interface {
	// open prepares for read and write, and creates the copy if the request says so.
	open(ctx context.Context) error
	read(ctx context.Context, offset, length int64) ([]byte, error)
	write(ctx context.Context, offset int64, data []byte) error
	// seal completes a template, and readies a disk for the migration.
	seal(ctx context.Context) error
	// modified reports whether a stopped guest's disk may have been written since it was sealed.
	modified(ctx context.Context) (bool, error)
	commit(ctx context.Context) error
	// discard removes the copy, unless it is a complete template, which another guest may be using.
	discard(ctx context.Context) (note string, err error)
}

func (r *receiver) storeOf(q request, c replica) store {
	if q.Copy = c; c.Volume != "" {
		return volumeStore{r.Deps, q}
	}
	return fileStore{r.Deps, q}
}

func (r *receiver) open(ctx context.Context, q request) error { return r.storeOf(q, q.Copy).open(ctx) }

func (r *receiver) seal(ctx context.Context, q request) error {
	if !q.Copy.Exists {
		if err := r.storeOf(q, q.Copy).seal(ctx); err != nil {
			return err
		}
	}
	_, err := deps.ReleaseHolds(ctx, r.Engine, q.Key)
	return err
}

// write stores a chunk and reads it back, or compares it with an existing template.
func (r *receiver) write(ctx context.Context, q request) error {
	s, c := r.storeOf(q, q.Copy), q.Chunk
	if c.Length <= 0 || c.Length > chunkSize || int64(len(c.Data)) > c.Length {
		return deps.BadRequest("invalid chunk length %d", c.Length)
	}
	if !q.Copy.Exists {
		if err := s.write(ctx, c.Offset, padded(c.Data, c.Length)); err != nil {
			return err
		}
	}
	switch data, err := s.read(ctx, c.Offset, c.Length); {
	case err != nil || bytes.Equal(checksum(padded(data, c.Length)), c.Sum):
		return err
	case q.Copy.Exists:
		return deps.InUse("%s already exists and differs from the guest's image of that name; specify another destination", q.Copy.name())
	}
	return fmt.Errorf("the verification of %s failed at offset %d; check the storage", q.Copy.name(), c.Offset)
}

// expect lets the hooks admit the live migration.
func (r *receiver) expect(_ context.Context, q request) error {
	a := migration.Arrival{Command: q.Key, From: q.Grantor, Replaced: q.Replaced}
	for _, c := range q.Copies {
		if c.Template {
			a.Templates = append(a.Templates, c.path())
		} else {
			a.Disks = append(a.Disks, c.path())
		}
	}
	r.Engine.ExpectArrival(q.UUID, a)
	return nil
}

func refersTo(dom *domain.Domain, c replica) bool {
	return dom != nil && slices.ContainsFunc(dom.Disks, func(d domain.Disk) bool { return d.Source.Path == c.path() })
}

// usage reports what the guest has done with the copies. In a live migration, libvirt defines the guest after the
// disks are complete and before it resumes.
func (r *receiver) usage(ctx context.Context, q request) (u usage, _ error) {
	for _, c := range q.Copies {
		current, running, err := r.Local().Find(q.Guest)
		if err != nil && !deps.IsNotFound(err) {
			return u, err
		}
		defined, err := r.Local().Defined(q.Guest)
		if err != nil {
			return u, err
		}
		if c.Template {
			continue
		}
		held := slices.ContainsFunc(r.Engine.HoldsBy(q.UUID), func(h model.Hold) bool { return h.Name == c.Volume })
		u.Running = u.Running || held || running && refersTo(current, c)
		if !refersTo(defined, c) {
			continue
		}
		u.Defined = true
		if u.Written {
			continue
		}
		if u.Written, err = r.mayHaveWritten(ctx, q, c); err != nil {
			return u, err
		}
	}
	return u, nil
}

// mayHaveWritten is for a copy to which the guest's definition refers.
func (r *receiver) mayHaveWritten(ctx context.Context, q request, c replica) (bool, error) {
	if !c.Mirrored {
		return r.storeOf(q, c).modified(ctx)
	}
	never, err := r.Engine.NeverResumed(q.UUID)
	return !never, err
}

func (r *receiver) commit(ctx context.Context, q request) error {
	r.Engine.ForgetArrival(q.UUID)
	for _, c := range q.Copies {
		if c.Template {
			continue
		}
		if err := r.storeOf(q, c).commit(ctx); err != nil {
			return err
		}
	}
	return nil
}

// discard removes the copies and a definition that refers to them. It returns a note on what remains.
func (r *receiver) discard(ctx context.Context, q request) (notes string, _ error) {
	r.Engine.ForgetArrival(q.UUID)
	u, err := r.usage(ctx, q)
	if u.Running || u.Written {
		return "", deps.Undetermined("guest %s is using the copies", q.Guest)
	}
	if err == nil && u.Defined {
		err = r.Virt.Undefine(ctx, q.UUID)
	}
	for _, c := range slices.Backward(q.Copies) {
		if err == nil && !c.Exists {
			var note string
			note, err = r.storeOf(q, c).discard(ctx)
			notes += note
		}
	}
	if err != nil {
		return "", err
	}
	note, err := deps.ReleaseHolds(ctx, r.Engine, q.Key)
	return notes + note, err
}
