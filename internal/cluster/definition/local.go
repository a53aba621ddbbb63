// Package definition is the only writer of the persistent definitions of guests. It has two layers.
//
// Local.Change changes this host's copy. The commands, the requests of other hosts and the installer of package guestsync
// take turns in it, because libvirt replaces a definition unconditionally.
//
// Editor.Edit is the entry for commands. It makes a Change under the lock of the guest's record, stores the result there,
// and tells the other hosts.
package definition

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/libvirt/rpc"
)

// Libvirt is the part of rpc.Virt that changes persistent definitions. Only a Turn calls it.
type Libvirt interface {
	Define(ctx context.Context, xml string) error
	Rename(ctx context.Context, uuid, name string) error
	Undefine(ctx context.Context, uuid string) error
	Purge(ctx context.Context, uuid string) error
	AttachDisk(ctx context.Context, uuid string, disk rpc.Disk, where rpc.Where) error
	DetachDisk(ctx context.Context, uuid string, disk rpc.Disk, where rpc.Where) error
	UpdateDrive(ctx context.Context, uuid, element string, where rpc.Where) error
	RedefineDisk(ctx context.Context, uuid, target string, from, to rpc.DiskSource) error
}

// ErrChanged means that a definition is no longer the one from which its replacement was derived.
var ErrChanged = api.NewError(api.KindInUse, "the definition of the guest keeps being changed by another program; try again")

var errUnanswered = api.NewError(api.KindUnknown,
	"timed out waiting for libvirt to accept a definition of the guest; check that it responds")

// maxAttempts bounds the repetitions after ErrChanged.
const maxAttempts = 5

// Turns admits one change of each guest at a time. A host has one. The zero value is ready for use.
type Turns struct {
	taken sync.Map // UUID to a channel that is closed at the end of the turn
}

func (all *Turns) take(ctx context.Context, uuid string) (end func(), err error) {
	ended := make(chan struct{})
	for {
		other, isTaken := all.taken.LoadOrStore(uuid, ended)
		if !isTaken {
			return func() {
				all.taken.Delete(uuid)
				close(ended)
			}, nil
		}
		select {
		case <-other.(chan struct{}):
		case <-ctx.Done():
			return nil, errUnanswered
		}
	}
}

// Local changes the definitions of this host.
type Local struct {
	Libvirt Libvirt
	Dir     string // libvirt's, with GUEST.xml
	Turns   *Turns
}

// Change runs a function in the turn of a guest. If libvirt has not answered when the context ends, Change returns, but the
// turn lasts until it has; otherwise an older definition could overtake a newer one.
//
// A turn spans calls to libvirt, which may itself be waiting for a hook, so no hook may call Change. The function must not
// refresh the guest from its record, because the installer needs the turn too.
func (l Local) Change(ctx context.Context, uuid string, change func(*Turn) error) error {
	end, err := l.Turns.take(ctx, uuid)
	if err != nil {
		return err
	}

	turn := &Turn{local: l, uuid: uuid}
	defer func() {
		if turn.unanswered == nil {
			end()
			return
		}
		go func() {
			<-turn.unanswered
			end()
		}()
	}()
	return change(turn)
}

// Turn is the right to change this host's definition of one guest.
type Turn struct {
	local      Local
	uuid       string
	unanswered chan struct{} // if a call has been given up: closed once libvirt has answered it
}

// read returns the definition with a name, or nothing if there is none.
func (l Local) read(name string) ([]byte, error) {
	doc, err := os.ReadFile(filepath.Join(l.Dir, filepath.Base(name+".xml")))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, api.Errorf(api.KindUnknown, "cannot read the definition of guest %s: %v", name, err)
	}
	return doc, nil
}

// isSame compares two definitions as the registry does, without the comment that libvirt puts at the top of a file.
func isSame(a, b []byte) bool {
	return registration.NewDefinition(a, "", time.Time{}).Digest == registration.NewDefinition(b, "", time.Time{}).Digest
}

// Replace defines the guest with a name as after. It returns ErrChanged unless its definition is still before, which is empty
// for a new guest. That detects virsh, which takes no turn.
func (t *Turn) Replace(ctx context.Context, name string, before, after []byte) error {
	present, err := t.local.read(name)
	if err != nil {
		return err
	}
	if !isSame(present, before) {
		return ErrChanged
	}
	return t.call(ctx, func(ctx context.Context) error { return t.local.Libvirt.Define(ctx, string(after)) })
}

// Rewrite replaces the definition with a name by what change derives from it, and starts again after ErrChanged. present is
// empty if the guest is not defined.
func (t *Turn) Rewrite(ctx context.Context, name string, change func(present []byte) ([]byte, error)) (changed bool, _ error) {
	for range maxAttempts {
		before, err := t.local.read(name)
		if err != nil {
			return false, err
		}
		after, err := change(before)
		if err != nil || isSame(before, after) {
			return false, err
		}
		if err := t.Replace(ctx, name, before, after); !errors.Is(err, ErrChanged) {
			return err == nil, err
		}
	}
	return false, ErrChanged
}

// Rename gives the guest another name.
func (t *Turn) Rename(ctx context.Context, name string) error {
	return t.call(ctx, func(ctx context.Context) error { return t.local.Libvirt.Rename(ctx, t.uuid, name) })
}

// Undefine removes the definition, and keeps the guest's NVRAM and TPM state.
func (t *Turn) Undefine(ctx context.Context) error {
	return t.call(ctx, func(ctx context.Context) error { return t.local.Libvirt.Undefine(ctx, t.uuid) })
}

// Purge is Undefine that also removes the managed-save image, and libvirt's metadata of snapshots and checkpoints.
func (t *Turn) Purge(ctx context.Context) error {
	return t.call(ctx, func(ctx context.Context) error { return t.local.Libvirt.Purge(ctx, t.uuid) })
}

// Attach adds a disk.
func (t *Turn) Attach(ctx context.Context, disk rpc.Disk) error {
	return t.call(ctx, func(ctx context.Context) error {
		return t.local.Libvirt.AttachDisk(ctx, t.uuid, disk, rpc.InDefinition)
	})
}

// Detach removes a disk.
func (t *Turn) Detach(ctx context.Context, disk rpc.Disk) error {
	return t.call(ctx, func(ctx context.Context) error {
		return t.local.Libvirt.DetachDisk(ctx, t.uuid, disk, rpc.InDefinition)
	})
}

// SetDrive replaces the <disk> element of a drive with a removable medium.
func (t *Turn) SetDrive(ctx context.Context, element string) error {
	return t.call(ctx, func(ctx context.Context) error {
		return t.local.Libvirt.UpdateDrive(ctx, t.uuid, element, rpc.InDefinition)
	})
}

// SetSource changes the source and format of a disk, also in libvirt's snapshots. It fails if the disk is not at from.
func (t *Turn) SetSource(ctx context.Context, target string, from, to rpc.DiskSource) error {
	return t.call(ctx, func(ctx context.Context) error { return t.local.Libvirt.RedefineDisk(ctx, t.uuid, target, from, to) })
}

// call makes a call to libvirt. If the context ends, the call continues in the background, as it does in libvirt.
func (t *Turn) call(ctx context.Context, do func(context.Context) error) error {
	if ctx.Err() != nil || t.unanswered != nil {
		return errUnanswered
	}

	answered := make(chan struct{})
	var answer error = errUnanswered
	var panicked any
	go func() {
		defer close(answered)
		defer func() { panicked = recover() }()
		answer = do(context.WithoutCancel(ctx))
	}()

	select {
	case <-answered:
		if panicked != nil {
			panic(panicked) // in the caller's goroutine, as if it had made the call itself
		}
		return answer
	case <-ctx.Done():
		t.unanswered = answered
		return errUnanswered
	}
}
