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

// Find lists the selected guests that have a backup, or any if id is empty.
func (r Remote) Find(ctx context.Context, s Selection, id string) (found []Guest, _ error) {
	has := func(g Guest) bool {
		_, listed := g.Listed().Find(id)
		return listed
	}
	if s != (Selection{}) {
		own, err := r.guest(ctx, cmp.Or(s.UUID, s.Name))
		if err != nil {
			return nil, err
		}
		if has(own) {
			return []Guest{own}, nil
		}
	}
	all, err := r.Guests(ctx)
	all = slices.DeleteFunc(all, func(g Guest) bool { return !has(g) })
	if err != nil || s == (Selection{}) {
		return all, err
	}
	var unknown error
	for _, g := range all {
		name, err := r.Name(ctx, g)
		unknown = cmp.Or(unknown, err)
		if backupdir.Answers(s.Name, g.Label, cmp.Or(name, g.Label), g.UUID) {
			found = append(found, g)
		} else if err != nil {
			api.Warn(ctx, api.WarnNotChecked, "", "guest %s may also have been named %s: %v", g.UUID, s.Name, err)
		}
	}
	if len(found) == 0 {
		return nil, unknown
	}
	return found, nil
}

// Name returns that of a guest in its latest intact manifest, or "".
func (r Remote) Name(ctx context.Context, g Guest) (string, error) {
	for _, e := range slices.Backward(g.Listed()) {
		if m, err := r.Reader(g.Chain(e)).manifest(ctx, e.ID); !errors.Is(err, backupdir.ErrDamaged) {
			return m.Guest, err
		}
	}
	return "", nil
}

// Listed returns the backups of a guest without reading their manifests.
func (g Guest) Listed() (all backupdir.Catalog) {
	chains := map[string]Chain{}
	turns := map[string]int{}
	for _, c := range g.Chains {
		chains[c.Dir] = c
		turns[c.Dir] = g.turn(c)
		for _, id := range c.IDs {
			all = append(all, backupdir.Entry{Manifest: backupdir.Manifest{ID: id}, Dir: c.Dir, Writer: c.writer})
		}
	}
	byNumber := func(a, b backupdir.Entry) int { return cmp.Compare(chains[a.Dir].number, chains[b.Dir].number) }
	slices.SortStableFunc(all, func(a, b backupdir.Entry) int { return cmp.Or(cmp.Compare(a.ID, b.ID), byNumber(a, b)) })

	// IDs ascend only within one backup directory. Among the chains of one cluster, the numbers decide.
	places := map[string][]int{}
	for i, e := range all {
		if c := chains[e.Dir]; c.number > 0 {
			places[c.Owner] = append(places[c.Owner], i)
		}
	}
	byTurn := func(a, b backupdir.Entry) int { return cmp.Compare(turns[a.Dir], turns[b.Dir]) }
	for _, indexes := range places {
		var own backupdir.Catalog
		for _, i := range indexes {
			own = append(own, all[i])
		}
		slices.SortStableFunc(own, byTurn)
		for n, i := range indexes {
			all[i] = own[n]
		}
	}
	return all
}

// Catalog checks the backups of a guest against their manifests.
func (r Remote) Catalog(ctx context.Context, g Guest) backupdir.Catalog {
	return r.Recent(ctx, g, func(backupdir.Catalog) bool { return false })
}

// Recent returns the end of the Catalog. It reads one chain after the other, until it has enough.
func (r Remote) Recent(ctx context.Context, g Guest, enough func(backupdir.Catalog) bool) backupdir.Catalog {
	all := g.Listed()
	checked := map[string]backupdir.Catalog{}
	for i, e := range slices.Backward(all) {
		c := g.Chain(e)
		if checked[c.Dir] == nil {
			if enough(all[i+1:]) {
				return all[i+1:]
			}
			checked[c.Dir] = r.Reader(c).entries(ctx, g.UUID)
		}
		all[i] = checked[c.Dir][slices.Index(c.IDs, e.ID)]
	}
	return all
}

// Backup returns the best copy of a backup, or of the latest if id is empty. The guest must have it.
func (r Remote) Backup(ctx context.Context, g Guest, id string) backupdir.Entry {
	e, _ := g.Listed().Find(id)
	g.Chains = slices.DeleteFunc(slices.Clone(g.Chains), func(c Chain) bool { return !slices.Contains(c.IDs, e.ID) })
	e, _ = r.Catalog(ctx, g).Find(e.ID)
	return e
}

// entries checks the backups of the chain.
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

func (r *Reader) entry(id, uuid string, load backupdir.Loader) backupdir.Entry {
	e := backupdir.Entry{Manifest: backupdir.Manifest{ID: id}, Dir: r.Chain.Dir, Writer: r.Chain.writer}
	m, err := load(id)
	if err == nil && m.UUID != uuid {
		err = r.damaged(backupdir.ManifestName(id), "it belongs to another guest")
	}
	if err != nil {
		e.Problem = err
		return e
	}
	e.Manifest = m
	needed, err := needs(m, load)
	if err != nil {
		e.Problem = err
		return e
	}
	suspicion := r.suspicion()
	for _, f := range needed {
		parts, err := r.locate(f.name, f.Size)
		if err != nil {
			e.Problem = err
			return e
		}
		// A mark is about the current version, whereas a restore reads the oldest.
		if r.Chain.marked(f.name) && !slices.ContainsFunc(parts, func(p rclone.File) bool { return !p.Current() }) {
			suspicion = r.damaged(f.name, "it has failed a verification")
		}
	}
	e.Problem = suspicion
	e.Suspect = suspicion != nil
	return e
}

// need is a file without which a backup cannot be restored.
type need struct {
	name string
	backupdir.Checksum
	sums *need // of an image
}

// needs lists them, each image after its sums.
func needs(m backupdir.Manifest, load backupdir.Loader) (all []need, _ error) {
	attachments := m.Attachments()
	for _, name := range slices.Sorted(maps.Keys(attachments)) {
		all = append(all, need{name: name, Checksum: attachments[name]})
	}
	for _, d := range m.Disks {
		err := backupdir.Walk(m, d, load, func(m backupdir.Manifest, d backupdir.Disk) {
			sums := need{name: backupdir.SumsName(m.ID, d), Checksum: backupdir.Checksum{Size: backupdir.SumsSize(d), SHA256: d.Blocks}}
			all = append(all, sums, need{backupdir.ImageName(m.ID, d.Target), d.Checksum, &sums})
		})
		if err != nil {
			return nil, err
		}
	}
	return all, nil
}
