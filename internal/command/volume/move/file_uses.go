package move

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/peer/hosts"
)

// fileUses lists the guests on all live hosts that depend on a file. written means that a running guest is writing to it,
// so that its modification time cannot identify it.
//
// The list is valid even with an error, which says why it may be incomplete.
func (k mover) fileUses(ctx context.Context, file hostfile.File, written bool) (uses []api.VolumeUse, incomplete error) {
	uses, incomplete = k.fileUsesHere(ctx, func(other hostfile.File) bool { return other.Path == file.Path })

	identity := api.FileIdentity{Path: file.Path, Inode: file.Inode}
	if !written {
		identity.Modified = file.Modified
	}
	answers, missing := hosts.Ask(ctx, hosts.Others(ctx, k.Engine, k.Host), k.Peers, callFileUses, nil, identity)
	var unknown hosts.Problems
	for _, m := range missing.Except(hosts.Down) {
		unknown.Add(m.Host, file.Path+": "+m.Err.Error())
	}
	if unknown.Any() {
		incomplete = refuse.InUse("%s", unknown.Describe("cannot determine whether a guest on %s uses %s"))
	}
	return append(uses, slices.Concat(answers.Values()...)...), incomplete
}

// answerFileUses lists the guests of this host that depend on a peer's file, whose directory may have another path here.
func (k mover) answerFileUses(ctx context.Context, _ string, identity api.FileIdentity) ([]api.VolumeUse, error) {
	return k.fileUsesHere(ctx, func(file hostfile.File) bool {
		sameName := filepath.Base(file.Path) == filepath.Base(identity.Path)
		timeMatches := identity.Modified == 0 || file.Modified == identity.Modified
		return file.Inode == identity.Inode && sameName && timeMatches
	})
}

// fileUsesHere is usesHere for the file that isFile recognizes.
func (k mover) fileUsesHere(ctx context.Context, isFile func(hostfile.File) bool) ([]api.VolumeUse, error) {
	isSource := func(path string) bool {
		if strings.HasPrefix(path, "/dev/") {
			return false
		}
		file, err := k.Files.Stat(ctx, path)
		return err == nil && isFile(file)
	}
	return k.usesHere(ctx, func(_ *domain.Domain, disk domain.Disk) api.Part { return k.partOf(ctx, disk, isSource) })
}

// usesHere lists the definitions, and then the running guests, of this host that have a disk in which a source plays a part.
func (k mover) usesHere(ctx context.Context, partIn func(*domain.Domain, domain.Disk) api.Part) ([]api.VolumeUse, error) {
	defined, definitionsErr := k.Definitions()
	guests, observeErr := k.Guests.Observe()
	if err := cmp.Or(definitionsErr, observeErr); err != nil {
		return nil, refuse.Undetermined("cannot read the guest definitions on %s: %v", k.Host, err)
	}

	domains := slices.Clone(defined)
	for _, guest := range guests.ByUUID {
		if guest.Alive == running.Gone {
			continue
		}
		dom, err := domain.ParseStatus(guest.XML)
		if err != nil {
			return nil, refuse.Undetermined("cannot read the disks of guest %s on %s: %v", guest.Name, k.Host, err)
		}
		domains = append(domains, dom)
	}

	var uses []api.VolumeUse
	for i, dom := range domains {
		isRunning := i >= len(defined)
		for _, disk := range dom.Disks {
			part := partIn(dom, disk)
			if part == "" {
				continue
			}
			uses = append(uses, api.VolumeUse{
				Host: k.Host, Guest: dom.Name, UUID: dom.UUID, Saved: dom.Saved, Running: isRunning,
				Target: disk.Target, Part: part, Role: string(disk.Role), Problem: strings.Join(disk.Unknown, ", "),
			})
		}
	}
	return uses, ctx.Err()
}

// partOf returns the part that a source plays in a disk, or "" if the disk does not depend on it. isSource recognizes its paths.
func (k mover) partOf(ctx context.Context, disk domain.Disk, isSource func(path string) bool) api.Part {
	matches := func(source domain.Source) bool {
		path := k.locate(source)
		return path != "" && isSource(path)
	}
	dataFileMatches := func(source domain.Source) bool { return source.Data != nil && matches(*source.Data) }

	sources, err := k.Engine.Sources(ctx, disk)
	if err != nil { // fall back on the chain that the definition declares
		sources = append([]domain.Source{disk.Source}, disk.Backing...)
	}

	depth := slices.IndexFunc(sources, matches)
	switch {
	case depth > 0:
		return api.PartBacking
	case depth == 0 && disk.Drive():
		return api.PartDisk
	case depth == 0:
		return api.PartDevice
	case disk.Mirror != nil && matches(*disk.Mirror):
		return api.PartDevice
	case slices.ContainsFunc(sources, dataFileMatches):
		return api.PartData
	}
	return ""
}
