package domain

import (
	"context"
	"fmt"
	"path/filepath"

	"virtlvm/internal/base/model"
)

// Walker finds all volumes of a disk: first those in the document, then those that image headers refer to.
type Walker struct {
	Resolver  *Resolver
	Inspector *Inspector
}

// Found is an image of a disk, with its volume.
type Found struct {
	Source Source // has a path even for a pool volume; empty if remote
	Role   model.Role
	Ref    Ref
	LV     bool // Ref is set
	// Droppable is set if libvirt may run the guest without the image when it does not exist.
	Droppable bool
	// Err is the error of Resolver.Resolve. Only a walk with Managed set returns such images.
	Err error
}

// Walk is the state of one disk's walk.
type Walk struct {
	// Managed, if set, limits header errors to the volumes for which it returns true, and moves resolution errors
	// to Found.Err.
	Managed func(Ref) bool

	w     *Walker
	disk  Disk
	lines []line
	seen  []map[string]bool // per line
	begun bool
}

// Start begins the walk of a disk.
func (w *Walker) Start(d Disk) *Walk {
	walk := &Walk{w: w, disk: d, lines: d.lines()}
	for _, l := range walk.lines {
		walk.seen = append(walk.seen, map[string]bool{})
		for i := range l.images {
			if l.images[i].Data != nil { // copy, because the walk fills in paths
				data := *l.images[i].Data
				l.images[i].Data = &data
			}
		}
	}
	return walk
}

// Next returns the next images of the disk, or none when it is complete. The first call returns the declared images,
// and each later call reads one more header per chain. The returned volumes must be active and locked before the next
// call reads their headers. This lets the caller activate the volumes of many disks in one step.
//
// Errors identify the disk. They report an unresolvable path (Resolver.Resolve), an unreadable or invalid header, or a
// cyclic or overlong chain.
func (k *Walk) Next(ctx context.Context) ([]Found, error) {
	var found []Found
	var err error
	if k.begun {
		found, err = k.follow(ctx)
	} else {
		k.begun = true
		found, err = k.declared()
	}
	if err != nil {
		return nil, fmt.Errorf("disk %q: %w", k.disk.Target, err)
	}
	return found, nil
}

func (k *Walk) declared() ([]Found, error) {
	var found []Found
	for n := range k.lines {
		l := &k.lines[n]
		for i := range l.images {
			images, err := k.take(n, &l.images[i], l.role(i))
			if err != nil {
				return nil, err
			}
			found = append(found, images...)
		}
	}
	return found, nil
}

// follow reads the header of the last image of each chain that has not ended.
func (k *Walk) follow(ctx context.Context) ([]Found, error) {
	var found []Found
	for n := range k.lines {
		l := &k.lines[n]
		last := len(l.images) - 1
		if l.ended || !k.readable(l.images[last]) {
			l.ended = true
			continue
		}
		h, err := k.w.Inspector.Inspect(ctx, l.images[last])
		if err != nil && !k.required(l.images[last]) {
			// Root cannot read the file, as on NFS with root_squash. libvirt reads it as another user and includes the
			// chain in the XML of the `start` hook, so a backing volume is still found before QEMU opens it.
			l.ended = true
			continue
		}
		if err != nil {
			return nil, err
		}
		// QEMU uses the data file that the document declares, which is already known.
		if h.Data != nil && l.images[last].Data == nil {
			f, err := k.resolve(h.Data, l.role(last))
			if err != nil {
				return nil, err
			}
			found = append(found, f)
		}
		if l.ended = h.Backing == nil; l.ended {
			continue
		}
		if len(l.images) > maxChain {
			return nil, fmt.Errorf("its backing chain has more than %d images", maxChain)
		}
		l.images = append(l.images, *h.Backing)
		images, err := k.take(n, &l.images[last+1], model.RoleBacking)
		if err != nil {
			return nil, err
		}
		found = append(found, images...)
	}
	return found, nil
}

// readable reports whether the chain can continue below an image. A missing file ends it: libvirt drops an optional
// disk, creates the target of a migration copy, and otherwise refuses the start.
func (k *Walk) readable(s Source) bool {
	if s.Empty() || !HasHeader(s.Format) {
		return false
	}
	if _, _, err := k.w.Resolver.Resolve(s); err != nil {
		return false
	}
	return k.required(s) || k.w.Resolver.exists(s.Path)
}

// required reports whether an image's header must be readable: it is on a managed volume that libvirt will open.
func (k *Walk) required(s Source) bool {
	ref, lv, _ := k.w.Resolver.Resolve(s) //nolint:errcheck // resolve has reported any error
	return lv && (k.Managed == nil || k.Managed(ref)) && (!k.disk.droppable() || k.w.Resolver.exists(s.Path))
}

// take resolves an image of chain n and its data file. It stores the path of a pool volume in s, and rejects an image
// that is already in the chain.
func (k *Walk) take(n int, s *Source, role model.Role) ([]Found, error) {
	f, err := k.resolve(s, role)
	if err != nil {
		return nil, err
	}
	key := ""
	switch {
	case f.LV:
		key = f.Ref.String()
	case s.Path != "":
		key = filepath.Clean(s.Path)
	}
	if key != "" && k.seen[n][key] {
		return nil, fmt.Errorf("its backing chain has a cycle: %q appears twice", key)
	}
	k.seen[n][key] = true
	found := []Found{f}
	if s.Data != nil {
		data, err := k.resolve(s.Data, role)
		if err != nil {
			return nil, err
		}
		found = append(found, data)
	}
	return found, nil
}

func (k *Walk) resolve(s *Source, role model.Role) (Found, error) {
	f := Found{Role: role, Droppable: k.disk.droppable()}
	if f.Source, f.Err = k.w.Resolver.Locate(*s); f.Err == nil {
		*s = f.Source
		f.Ref, f.LV, f.Err = k.w.Resolver.Resolve(*s)
	}
	if k.Managed != nil {
		return f, nil
	}
	return f, f.Err
}
