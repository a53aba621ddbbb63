package move

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

// fileUses lists the guests on all live hosts that depend on a file. The error says why the list may be incomplete.
// A host with an older release cannot answer; the result of the move warns about its definitions.
func (k mover) fileUses(ctx context.Context, f hostfile.File, written bool) (uses []api.VolumeUse, incomplete error) {
	uses, incomplete = k.usesHere(ctx, func(other hostfile.File) bool { return other.Path == f.Path })
	id := api.FileIdentity{Path: f.Path, Inode: f.Inode}
	if !written {
		id.Modified = f.Modified
	}
	hosts, err := k.Engine.LiveHosts(ctx)
	if err != nil {
		incomplete = deps.InUse("cannot determine which hosts may have a guest that uses %s: %v", f.Path, err)
	}
	for _, host := range hosts {
		if host == k.Host {
			continue
		}
		there, err := callFileUses.Do(ctx, k.Peers, host, id)
		if err != nil && !api.Outdated(err) {
			incomplete = deps.InUse("cannot determine whether a guest on %s uses %s: %v", host, f.Path, err)
		}
		uses = append(uses, there...)
	}
	return uses, incomplete
}

// answerFileUses lists the guests of this host that depend on a peer's file.
func (k mover) answerFileUses(ctx context.Context, _ string, id api.FileIdentity) ([]api.VolumeUse, error) {
	return k.usesHere(ctx, func(f hostfile.File) bool {
		return f.Inode == id.Inode && filepath.Base(f.Path) == filepath.Base(id.Path) && (id.Modified == 0 || f.Modified == id.Modified)
	})
}

func (k mover) usesHere(ctx context.Context, is func(hostfile.File) bool) (uses []api.VolumeUse, err error) {
	defined, err := k.Definitions()
	guests, observeErr := k.Guests.Observe()
	if err = cmp.Or(err, observeErr); err != nil {
		return nil, deps.Undetermined("cannot read the guest definitions on %s: %v", k.Host, err)
	}
	all := slices.Clone(defined)
	for _, g := range guests.ByUUID {
		if dom, err := domain.ParseStatus(g.XML); err == nil && g.Alive != running.Gone {
			all = append(all, dom)
		}
	}
	for i, dom := range all {
		for _, disk := range dom.Disks {
			if part := k.partOf(ctx, disk, is); part != "" {
				uses = append(uses, api.VolumeUse{
					Host: k.Host, Guest: dom.Name, UUID: dom.UUID, Saved: dom.Saved, Running: i >= len(defined),
					Target: disk.Target, Part: part, Role: string(disk.Role), Problem: strings.Join(disk.Unknown, ", "),
				})
			}
		}
	}
	return uses, ctx.Err()
}

// partOf returns what a file is to a disk, or "".
func (k mover) partOf(ctx context.Context, disk domain.Disk, is func(hostfile.File) bool) api.Part {
	matches := func(s domain.Source) bool {
		path := k.locate(s)
		if path == "" || strings.HasPrefix(path, "/dev/") {
			return false
		}
		f, err := k.Files.Stat(ctx, path)
		return err == nil && is(f)
	}
	chain, err := k.Engine.Sources(ctx, disk)
	if err != nil {
		chain = append([]domain.Source{disk.Source}, disk.Backing...)
	}
	switch depth := slices.IndexFunc(chain, matches); {
	case depth > 0:
		return api.PartBacking
	case depth == 0 && disk.Drive():
		return api.PartDisk
	case depth == 0, disk.Mirror != nil && matches(*disk.Mirror):
		return api.PartDevice
	case slices.ContainsFunc(chain, func(s domain.Source) bool { return s.Data != nil && matches(*s.Data) }):
		return api.PartData
	}
	return ""
}
