package offsite

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/rclone"
)

// Selection selects guests by UUID or, if that is empty or has no backups, by name. The zero value selects all.
type Selection struct {
	Name string `json:"name,omitempty"`
	UUID string `json:"uuid,omitempty"`
}

// Find lists the selected guests that have the backup with an ID, or any backup if id is empty.
func (r Remote) Find(ctx context.Context, selection Selection, id string) ([]Guest, error) {
	selectsAll := selection == Selection{}
	if !selectsAll {
		guest, err := r.guest(ctx, cmp.Or(selection.UUID, selection.Name))
		if err != nil {
			return nil, err
		}
		if guest.lists(id) {
			return []Guest{guest}, nil
		}
	}

	guests, err := r.Guests(ctx)
	if err != nil {
		return nil, err
	}
	guests = slices.DeleteFunc(guests, func(guest Guest) bool { return !guest.lists(id) })
	if selectsAll {
		return guests, nil
	}
	return r.named(ctx, guests, selection.Name)
}

// lists reports whether the guest has the backup with an ID, or any backup if id is empty.
func (g Guest) lists(id string) bool {
	_, listed := g.Listed().Find(id)
	return listed
}

// named returns the guests that answer to a name. An unreadable manifest is an error only if none does.
func (r Remote) named(ctx context.Context, guests []Guest, name string) ([]Guest, error) {
	var found []Guest
	var firstErr error
	for _, guest := range guests {
		latestName, err := r.Name(ctx, guest)
		if firstErr == nil {
			firstErr = err
		}

		if backupdir.Answers(name, guest.Label, cmp.Or(latestName, guest.Label), guest.UUID) {
			found = append(found, guest)
		} else if err != nil {
			api.Warn(ctx, api.WarnNotChecked, "", "guest %s may also have been named %s: %v", guest.UUID, name, err)
		}
	}

	if len(found) == 0 {
		return nil, firstErr
	}
	return found, nil
}

// Name returns the name that a guest has in its latest intact manifest, or "".
func (r Remote) Name(ctx context.Context, guest Guest) (string, error) {
	for _, entry := range slices.Backward(guest.Listed()) {
		manifest, err := r.Reader(guest.Chain(entry)).manifest(ctx, entry.ID)
		if errors.Is(err, backupdir.ErrDamaged) {
			continue
		}
		return manifest.Guest, err
	}
	return "", nil
}

// Listed returns the backups of a guest, oldest first, without reading their manifests.
func (g Guest) Listed() backupdir.Catalog {
	var all backupdir.Catalog
	chains := map[string]Chain{}
	for _, chain := range g.Chains {
		chains[chain.Dir] = chain
		for _, id := range chain.IDs {
			all = append(all, chain.listing(id))
		}
	}

	slices.SortStableFunc(all, func(a, b backupdir.Entry) int {
		return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(chains[a.Dir].number, chains[b.Dir].number))
	})
	g.sortByTurn(all, chains)
	return all
}

// sortByTurn reorders the backups of each cluster among the places that they have in all. IDs ascend only within one backup
// directory, so among the chains of one cluster, the numbers decide. chains has the guest's chains by directory.
func (g Guest) sortByTurn(all backupdir.Catalog, chains map[string]Chain) {
	turns := map[string]int{}
	for dir, chain := range chains {
		turns[dir] = g.turn(chain)
	}
	placesByOwner := map[string][]int{}
	for i, entry := range all {
		if chain := chains[entry.Dir]; chain.number > 0 {
			placesByOwner[chain.Owner] = append(placesByOwner[chain.Owner], i)
		}
	}

	for _, places := range placesByOwner {
		var own backupdir.Catalog
		for _, place := range places {
			own = append(own, all[place])
		}
		slices.SortStableFunc(own, func(a, b backupdir.Entry) int { return cmp.Compare(turns[a.Dir], turns[b.Dir]) })
		for i, place := range places {
			all[place] = own[i]
		}
	}
}

// listing returns what the names of the files say about a backup in the chain.
func (c Chain) listing(id string) backupdir.Entry {
	return backupdir.Entry{Manifest: backupdir.Manifest{ID: id}, Dir: c.Dir, Writer: c.writer}
}

// Catalog checks the backups of a guest against their manifests.
func (r Remote) Catalog(ctx context.Context, guest Guest) backupdir.Catalog {
	return r.Recent(ctx, guest, func(backupdir.Catalog) bool { return false })
}

// Recent returns the end of the Catalog. It reads one chain after the other, the latest first, until it has enough.
func (r Remote) Recent(ctx context.Context, guest Guest, enough func(backupdir.Catalog) bool) backupdir.Catalog {
	all := guest.Listed()
	checked := map[string]backupdir.Catalog{} // by chain
	for i, entry := range slices.Backward(all) {
		chain := guest.Chain(entry)
		if checked[chain.Dir] == nil {
			if later := all[i+1:]; enough(later) {
				return later
			}
			checked[chain.Dir] = r.Reader(chain).entries(ctx, guest.UUID)
		}
		all[i] = checked[chain.Dir][slices.Index(chain.IDs, entry.ID)]
	}
	return all
}

// Backup returns the best copy of a backup, or of the latest if id is empty. The guest must have it.
func (r Remote) Backup(ctx context.Context, guest Guest, id string) backupdir.Entry {
	listed, _ := guest.Listed().Find(id)

	// Only the chains that have the backup are read.
	guest.Chains = slices.DeleteFunc(slices.Clone(guest.Chains), func(chain Chain) bool { return !slices.Contains(chain.IDs, listed.ID) })
	best, _ := r.Catalog(ctx, guest).Find(listed.ID)
	return best
}

// entries checks the backups of the chain, which belongs to the guest with a UUID. They have the order of Chain.IDs.
func (r *Reader) entries(ctx context.Context, uuid string) backupdir.Catalog {
	all := make(backupdir.Catalog, len(r.Chain.IDs))
	load := r.loader(ctx)

	var workers sync.WaitGroup
	for first := range parallel {
		workers.Go(func() {
			for i := first; i < len(all); i += parallel {
				all[i] = r.entry(r.Chain.IDs[i], uuid, load)
			}
		})
	}
	workers.Wait()
	return all
}

// entry reads the manifest of a backup, and compares it with the listing and the marks of the chain.
func (r *Reader) entry(id, uuid string, load backupdir.Loader) backupdir.Entry {
	entry := r.Chain.listing(id)
	manifest, err := load(id)
	if err != nil {
		entry.Problem = err
		return entry
	}
	if manifest.UUID != uuid {
		entry.Problem = r.damaged(backupdir.ManifestName(id), "it belongs to another guest")
		return entry
	}
	entry.Manifest = manifest

	needed, err := needs(manifest, load)
	if err != nil {
		entry.Problem = err
		return entry
	}

	suspicion := r.suspicion()
	for _, file := range needed {
		parts, err := r.locate(file.name, file.Size)
		if err != nil {
			entry.Problem = err
			return entry
		}
		// A mark is about the current version, whereas a restore reads the oldest.
		readsOldVersion := slices.ContainsFunc(parts, func(part rclone.File) bool { return !part.Current() })
		if r.Chain.marked(file.name) && !readsOldVersion {
			suspicion = r.damaged(file.name, "it has failed a verification")
		}
	}
	entry.Problem = suspicion
	entry.Suspect = suspicion != nil
	return entry
}

// need is a file without which a backup cannot be restored.
type need struct {
	name string
	backupdir.Checksum
	sums *need // the file with the block sums of an image; nil for any other file
}

// needs lists the files that a backup needs, each image after its sums.
func needs(manifest backupdir.Manifest, load backupdir.Loader) ([]need, error) {
	var all []need
	attachments := manifest.Attachments()
	for _, name := range slices.Sorted(maps.Keys(attachments)) {
		all = append(all, need{name: name, Checksum: attachments[name]})
	}

	addImage := func(backup backupdir.Manifest, disk backupdir.Disk) {
		sums := need{
			name:     backupdir.SumsName(backup.ID, disk),
			Checksum: backupdir.Checksum{Size: backupdir.SumsSize(disk), SHA256: disk.Blocks},
		}
		image := need{name: backupdir.ImageName(backup.ID, disk.Target), Checksum: disk.Checksum, sums: &sums}
		all = append(all, sums, image)
	}
	for _, disk := range manifest.Disks {
		if err := backupdir.Walk(manifest, disk, load, addImage); err != nil {
			return nil, err
		}
	}
	return all, nil
}
