package userfiles

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
)

// Admission checks the backing chains of the images that enter the definition of a guest.
type Admission struct {
	Files  Checker
	Engine interface {
		Lookup(ctx context.Context, name string) (model.Volume, error)
		Chain(ctx context.Context, disk domain.Disk) ([]storage.Layer, error)
	}
}

// Admit is the gate for an existing image that enters a guest's definition. QEMU opens whatever a header names, and a
// guest can write a header to its raw disk, so the caller of Plan must have the right to use every image of the chain.
// The first trusted layers were named by the caller or by a definition.
//
// Admit returns the chain that the definition must declare, top first. The result is nil if root uses a chain that
// cannot be declared, such as one with a network image.
func (a Admission) Admit(ctx context.Context, chain []storage.Layer, trusted int) (declared []api.Image, _ error) {
	subject := cmp.Or(chain[0].Volume, chain[0].Path)
	for i, l := range chain {
		var err error
		what := undeclarable(l, i < trusted)
		switch {
		case what != "" && command.ByRoot(ctx):
			return nil, nil
		case what != "":
			return nil, refuse.RootOnly("give a guest %s, which depends on %s", subject, what)
		case i >= trusted:
			l.Path, err = a.admitBacking(ctx, l)
		}
		if err != nil {
			return nil, api.Errorf(api.KindOf(err), "backing image %q of %s: %v", chain[i].Path, subject, err)
		}
		declared = append(declared, l.Image)
	}
	return declared, nil
}

func undeclarable(l storage.Layer, trusted bool) string {
	hasKnownFormat := l.Format == storage.Raw || l.Format == storage.Qcow2
	isPlain := hasKnownFormat && !l.Sliced && !l.Encrypted()
	switch {
	case l.Header.External, l.DataFile != "":
		return fmt.Sprintf("the external data file %q", l.DataFile)
	case l.Path == "":
		return "a network image"
	case !trusted && !isPlain:
		return fmt.Sprintf("%q, which is not a plain raw or qcow2 image", l.Path)
	}
	return ""
}

// admitBacking returns a path to a backing image that the caller cannot redirect.
func (a Admission) admitBacking(ctx context.Context, l storage.Layer) (string, error) {
	if l.Volume == "" {
		return a.Files.GuestFile(ctx, l.Path)
	}
	_, err := a.Engine.Lookup(ctx, l.Volume)
	if api.KindOf(err) == api.KindOutOfScope && command.ByRoot(ctx) {
		err = nil
	}
	return managedlv.Device(l.Volume), err
}

// AdmitDisk is Admit for a disk of an existing guest. The result is also nil if its definition lacks no image.
func (a Admission) AdmitDisk(ctx context.Context, disk domain.Disk) ([]api.Image, error) {
	if disk.ChainEnd {
		return nil, nil
	}
	chain, err := a.Engine.Chain(ctx, disk)
	if err != nil && !command.ByRoot(ctx) {
		return nil, refuse.BadRequest("cannot check the backing chain of disk %s: %v", disk.Target, err)
	}
	declared := 1 + len(disk.Backing)
	if err != nil || len(chain) <= declared {
		return nil, nil //nolint:nilerr // root may use a chain that cannot be read
	}
	return a.Admit(ctx, chain, declared)
}

// StillAdmitted fails if a chain, read under its lock, differs from a result of Admit.
func StillAdmitted(chain []storage.Layer, admitted []api.Image) error {
	isUnchanged := func(l storage.Layer, was api.Image) bool {
		hasSamePath := l.Path == was.Path || managedlv.Device(l.Volume) == was.Path
		return hasSamePath && l.Format == was.Format && !l.Header.External
	}
	if admitted == nil || slices.EqualFunc(chain, admitted, isUnchanged) {
		return nil
	}
	return refuse.InUse("the backing chain of %s changed after the command was submitted, or contains a symbolic link; check it with %s",
		chain[0].Path, api.Advise("qemu-img info --backing-chain -U %s", chain[0].Path))
}

// AdmitPortable is Admit for a volume that every host must be able to open. Even root may use only managed volumes.
func (a Admission) AdmitPortable(ctx context.Context, v storage.Volume) ([]api.Image, error) {
	for _, l := range v.Backing {
		if !copyplan.Openable([]storage.Layer{l}) {
			return nil, refuse.Unsupported("%s has the backing image %q, which is not a plain image on a volume named /dev/VG/LV; "+
				"if you trust it, run %s first, or attach the disk with 'virsh attach-device'",
				v.Name(), l.Path, api.Advise("virtlvm volume flatten %s", v.Name()))
		}
	}
	return a.Admit(command.WithRoot(ctx, false), v.Layers(), 1)
}
