package withvolumes

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/command"
	"virtlvm/internal/command/guest/migrate"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/inventory"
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
		callSees.Handle(r.sees),
		callPlace.Handle(r.place),
		serveAction(r, callOpen, r.open),
		serveAction(r, callWrite, r.write),
		serveAction(r, callSeal, r.seal),
		serveAction(r, callExpect, r.expect),
		serveAction(r, callCommit, r.commit),
		serve(r, callUsage, r.usage),
		serve(r, callDiscard, r.discard),
	}
}

// serve binds a call to its handler. The requests of a command run one at a time, except for writes.
func serve[Answer any](
	r *receiver, call api.PeerCall[request, Answer], handle func(context.Context, request) (Answer, error),
) api.PeerRoute {
	return call.Handle(func(ctx context.Context, _ string, req request) (Answer, error) {
		var none Answer
		if err := migrate.CheckCommandKey(req.Key); err != nil {
			return none, err
		}

		shared := call.Path == callWrite.Path
		unlock, locked := r.tryLock(req.Key, shared)
		if !locked {
			return none, refuse.Undetermined("an earlier request of command %s is still in progress", req.Key)
		}
		defer unlock()

		// Erasing a discarded copy can take longer than the source waits.
		return handle(context.WithoutCancel(ctx), req)
	})
}

// serveAction binds a call without an answer to its handler, under the same rules as serve.
func serveAction(r *receiver, call api.PeerCall[request, api.None], handle func(context.Context, request) error) api.PeerRoute {
	return serve(r, call, func(ctx context.Context, req request) (api.None, error) {
		return api.None{}, handle(ctx, req)
	})
}

// tryLock locks the mutex of the command with a key, without waiting. The caller calls unlock only if it has succeeded.
func (r *receiver) tryLock(key string, shared bool) (unlock func(), locked bool) {
	entry, _ := r.commands.LoadOrStore(key, &sync.RWMutex{})
	mutex := entry.(*sync.RWMutex)
	if shared {
		return mutex.RUnlock, mutex.TryRLock()
	}
	return mutex.Unlock, mutex.TryLock()
}

// store is where a copy is kept: a volume or a file.
type store interface {
	// open prepares for read and write, and creates the copy if the request says so.
	open(ctx context.Context) error
	// read returns a range of the copy, or of the existing template that takes its place.
	read(ctx context.Context, offset, length int64) ([]byte, error)
	// write stores data and flushes it.
	write(ctx context.Context, offset int64, data []byte) error
	// seal completes a template, and readies a disk for the migration.
	seal(ctx context.Context) error
	// modified reports whether a stopped guest's disk may have been written since it was sealed.
	modified(ctx context.Context) (bool, error)
	// commit marks a disk as complete.
	commit(ctx context.Context) error
	// discard removes the copy, unless it is a complete template, which another guest may be using.
	discard(ctx context.Context) (note api.Text, err error)
}

// storeOf returns the store of one copy, on behalf of the request's command.
func (r *receiver) storeOf(req request, replica replica) store {
	req.Copy = replica
	if replica.Volume != "" {
		return volumeStore{r.Deps, req}
	}
	return fileStore{r.Deps, req}
}

// open answers callOpen.
func (r *receiver) open(ctx context.Context, req request) error {
	return r.storeOf(req, req.Copy).open(ctx)
}

// seal answers callSeal. It also releases what the command holds on this host.
func (r *receiver) seal(ctx context.Context, req request) error {
	if !req.Copy.Exists {
		if err := r.storeOf(req, req.Copy).seal(ctx); err != nil {
			return err
		}
	}
	_, err := releaseHolds(ctx, r.Engine, req.Key)
	return err
}

// write answers callWrite. It stores a chunk and reads it back, or compares it with an existing template.
func (r *receiver) write(ctx context.Context, req request) error {
	chunk := req.Chunk
	if chunk.Length <= 0 || chunk.Length > chunkSize || int64(len(chunk.Data)) > chunk.Length {
		return refuse.BadRequest("invalid chunk length %d", chunk.Length)
	}

	store := r.storeOf(req, req.Copy)
	if !req.Copy.Exists {
		if err := store.write(ctx, chunk.Offset, padded(chunk.Data, chunk.Length)); err != nil {
			return err
		}
	}

	stored, err := store.read(ctx, chunk.Offset, chunk.Length)
	if err != nil {
		return err
	}
	stored = padded(stored, chunk.Length)
	if chunk.Part != nil {
		storage.KeepOnly(stored, chunk.Offset, chunk.Part.Ranges)
		chunk.Sum = chunk.Part.Sum
	}
	if bytes.Equal(checksum(stored), chunk.Sum) {
		return nil
	}
	if req.Copy.Exists {
		return refuse.InUse("%s already exists and differs from the guest's image of that name; specify another destination", req.Copy.name())
	}
	return fmt.Errorf("the verification of %s failed at offset %d; check the storage", req.Copy.name(), chunk.Offset)
}

// expect answers callExpect. It lets the hooks admit the live migration.
func (r *receiver) expect(_ context.Context, req request) error {
	arrival := migration.Arrival{Command: req.Key, From: req.Grantor, Replaced: req.Replaced}
	for _, replica := range req.Copies {
		if replica.Template {
			arrival.Templates = append(arrival.Templates, replica.path())
		} else {
			arrival.Disks = append(arrival.Disks, replica.path())
		}
	}
	r.Engine.ExpectArrival(req.UUID, arrival)
	return nil
}

// refersTo reports whether a copy is the top image of a disk of a guest, which may be nil.
func refersTo(dom *domain.Domain, replica replica) bool {
	return dom != nil && slices.ContainsFunc(dom.Disks, func(disk domain.Disk) bool { return disk.Source.Path == replica.path() })
}

// usage answers callUsage. It reports what the guest has done with the copies. In a live migration, libvirt defines the
// guest after the disks are complete and before it resumes. With an error, it returns what it has found so far.
func (r *receiver) usage(ctx context.Context, req request) (usage, error) {
	var found usage
	for _, replica := range req.Copies {
		current, running, err := r.Local().Find(req.Guest)
		if err != nil && !inventory.IsGone(err) {
			return found, err
		}
		defined, err := r.Local().Defined(req.Guest)
		if err != nil {
			return found, err
		}
		if replica.Template {
			continue
		}

		isHeld := slices.ContainsFunc(r.Engine.HoldsBy(req.UUID), func(hold model.Hold) bool { return hold.Name == replica.Volume })
		isOpen := running && refersTo(current, replica)
		if isHeld || isOpen {
			found.Running = true
		}

		if !refersTo(defined, replica) {
			continue
		}
		found.Defined = true

		if found.Written {
			continue
		}
		found.Written, err = r.mayHaveWritten(ctx, req, replica)
		if err != nil {
			return found, err
		}
	}
	return found, nil
}

// mayHaveWritten reports whether the guest may have run with a copy to which its definition refers.
func (r *receiver) mayHaveWritten(ctx context.Context, req request, replica replica) (bool, error) {
	if !replica.Mirrored {
		return r.storeOf(req, replica).modified(ctx)
	}
	neverResumed, err := r.Engine.NeverResumed(req.UUID)
	return !neverResumed, err // true if the gate cannot be read
}

// commit answers callCommit. The templates were completed when they were sealed.
func (r *receiver) commit(ctx context.Context, req request) error {
	r.Engine.ForgetArrival(req.UUID)
	for _, replica := range req.Copies {
		if replica.Template {
			continue
		}
		if err := r.storeOf(req, replica).commit(ctx); err != nil {
			return err
		}
	}
	return nil
}

// discard answers callDiscard. It removes the copies and a definition that refers to them, and says what remains, as a
// command.Continuation.
func (r *receiver) discard(ctx context.Context, req request) (string, error) {
	r.Engine.ForgetArrival(req.UUID)

	found, err := r.usage(ctx, req)
	if found.Running || found.Written { // a partial answer suffices for this refusal
		return "", refuse.Undetermined("guest %s is using the copies", req.Guest)
	}
	if err != nil {
		return "", err
	}
	if found.Defined {
		guest := definition.Guest{Name: req.Guest, UUID: req.UUID}
		if err := r.Editor().Edit(ctx, definition.NoCommand, guest, definition.Undefine()); err != nil {
			return "", err
		}
	}

	var notes []api.Text
	for _, replica := range slices.Backward(req.Copies) { // the disks before their templates
		if replica.Exists {
			continue
		}
		note, err := r.storeOf(req, replica).discard(ctx)
		if err != nil {
			return "", err
		}
		notes = append(notes, note)
	}

	stillOpen, err := releaseHolds(ctx, r.Engine, req.Key)
	notes = append(notes, api.Text{Message: stillOpen})
	return command.Continuation(notes...), err
}

// releaseHolds releases the holds of a command that this host does not execute. The note names the volumes that are still open,
// which the engine deactivates later.
func releaseHolds(ctx context.Context, holds kind.Holds, key string) (note string, err error) {
	err = holds.ReleaseHolds(ctx, key)
	if api.KindOf(err) == api.KindInUse {
		return err.Error(), nil
	}
	return "", err
}
