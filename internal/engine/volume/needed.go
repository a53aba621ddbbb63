package volume

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/batch"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/disk/storage"
)

// Searches has the calls of Needed that wait for a search. The zero value is empty.
type Searches struct {
	queue   batch.Queue[*neededQuery]
	batches view.Pool // of the previews for which other hosts ask
}

// neededQuery is one call of Needed.
type neededQuery struct {
	guest    string
	vols     []model.Volume
	overlays map[string][]string
	found    *dependents // nil until a search has answered it
}

// dependents is what the hosts and the records say about some volumes.
type dependents struct {
	all        []model.Volume // of the managed VGs
	uses       []api.VolumeUse
	incomplete error
	records    []storage.Records // for each volume
	overlays   *storage.Index[model.Volume]
	scanner    *storage.Scanner
}

// Needed is Expendable for volumes that are to be removed together with a guest. For each one that must stay, it
// returns the reason, as the end of the sentence "VOLUME ...". The number of programs does not depend on that of the
// volumes, and callers that wait together share the search. overlays names the images above each volume that only the
// guest's XML may declare.
func (ins *Inspector) Needed(
	ctx context.Context, guest string, vols []model.Volume, overlays map[string][]string,
) (map[string]string, error) {
	if len(vols) == 0 {
		return map[string]string{}, nil
	}
	q := &neededQuery{guest: guest, vols: vols, overlays: overlays}
	if err := ins.search(ctx, q); err != nil {
		return nil, err
	}
	return ins.judge(ctx, q)
}

// search sets what a query has found.
func (ins *Inspector) search(ctx context.Context, q *neededQuery) error {
	if view.BatchOf(ctx) != "" { // its view has the survey
		return ins.findDependents(ctx, []*neededQuery{q})
	}
	err := ins.Searches.queue.Do(ctx, ins.Resumed, "the search for dependent guests", q, func(take batch.Take[*neededQuery]) error {
		queries := take(fitsIntoSearch)
		if len(queries) == 1 {
			return ins.findDependents(ctx, queries)
		}
		ins.findTogether(ctx, queries)
		return nil
	})
	if err != nil || q.found != nil {
		return err
	}
	return ins.findDependents(ctx, []*neededQuery{q})
}

// fitsIntoSearch keeps the request to the other hosts well below its size limit.
func fitsIntoSearch(taken []*neededQuery, next *neededQuery) bool {
	const maxVolumes = 100
	volumes := len(next.vols)
	for _, q := range taken {
		volumes += len(q.vols)
	}
	return len(taken) < maxBatch && volumes <= maxVolumes
}

// findTogether answers several queries, or none: an obstacle may concern only one of them, so each must then search alone.
func (ins *Inspector) findTogether(ctx context.Context, queries []*neededQuery) {
	ctx = view.New(context.WithoutCancel(ctx)) // the first one's view may predate another one's locks
	if err := ins.findDependents(ctx, queries); err == nil && queries[0].found.incomplete == nil {
		return
	}
	for _, q := range queries {
		q.found = nil
	}
}

// findDependents asks each host once, and reads each record once, for all queries. The record of a query's own guest does
// not count for it.
func (ins *Inspector) findDependents(ctx context.Context, queries []*neededQuery) error {
	all, err := ins.Catalog.ManagedVolumes(ctx)
	if err != nil {
		return err
	}
	var vols []model.Volume
	var owners []string
	for _, q := range queries {
		vols = append(vols, q.vols...)
		owners = append(owners, slices.Repeat([]string{q.guest}, len(q.vols))...)
	}
	s := ins.scanner(false)
	uses, incomplete := ins.usesOf(ctx, s, false, vols...)
	records := ins.recordsExcept(ctx, s, all, incomplete, vols, owners)
	overlays := s.IndexOverlays(ctx, all, len(vols))
	for _, q := range queries {
		q.found = &dependents{all: all, uses: uses, incomplete: incomplete, records: records[:len(q.vols)], overlays: overlays}
		q.found.scanner = s.Clone()
		records = records[len(q.vols):]
	}
	return nil
}

// judge answers a query from what was found.
func (ins *Inspector) judge(ctx context.Context, q *neededQuery) (map[string]string, error) {
	needed := map[string]string{}
	names := model.Names(q.vols)
	recordTag := model.TagRecord + q.guest
	isRecord := func(v model.Volume) bool { return v.HasTag(recordTag) }
	// The record of a registered guest explains the locks of its volumes, whichever host is down.
	registered := slices.ContainsFunc(q.found.all, func(v model.Volume) bool { return isRecord(v) && v.HasTag(model.TagRegistered) })
	isOwn := func(v model.Volume) bool { return isRecord(v) || slices.Contains(names, v.Name()) }
	disks := lazyDisks(q.found.all)
	for i, records := range q.found.records {
		v := storage.Volume{Volume: q.vols[i], Incomplete: q.found.incomplete, Records: func() storage.Records { return records }}
		v.Tags = slices.DeleteFunc(slices.Clone(v.Tags), func(tag string) bool { return tag == model.TagLayer+q.guest })
		v.Uses = slices.DeleteFunc(slices.Clone(q.found.uses), func(u api.VolumeUse) bool { return u.Volume != v.Name() || u.UUID == q.guest })
		v.Overlays = q.found.scanner.Overlays(ctx, slices.DeleteFunc(q.found.overlays.Reaching(v.Volume), isOwn), v.Volume)
		why, err := ins.protected(ctx, v.Volume)
		if err == nil && why.property == "" {
			why = ins.lastReadableCopy(ctx, v.Volume, disks)
		}
		if err == nil && why.property == "" {
			why.property, err = obstacle(ctx, v)
		}
		if err == nil && why.property == "" {
			why, err = ins.neededOnDownHost(ctx, doomed{Volume: q.vols[i], all: q.found.all, users: []string{q.guest}, isExplained: registered})
		}
		if err != nil {
			return nil, err
		}
		if why.property != "" {
			needed[v.Name()] = why.property
		}
	}
	q.keepBackingImages(ctx, needed)
	return needed, nil
}

// obstacle is storage.Volume.Obstacle for a deletion. The caller of Needed holds the volume already, or only plans.
func obstacle(ctx context.Context, v storage.Volume) (why string, _ error) {
	incomplete := v.Incomplete
	v.Incomplete = nil
	why, err := v.Obstacle(storage.Delete)
	if why != "" || err != nil {
		return why, err
	}
	ruling, err := rule(ctx, v.Volume, incomplete)
	return ruling.Needed, err
}

// keepBackingImages adds the backing images of whatever stays.
func (q *neededQuery) keepBackingImages(ctx context.Context, needed map[string]string) {
	names := model.Names(q.vols)
	goes := func(name string) bool { return slices.Contains(names, name) && needed[name] == "" }
	for before := -1; before != len(needed); {
		before = len(needed)
		kept := slices.DeleteFunc(slices.Clone(q.vols), func(v model.Volume) bool { return needed[v.Name()] == "" })
		for _, v := range q.vols {
			declared := slices.DeleteFunc(slices.Clone(q.overlays[v.Name()]), goes)
			above := slices.Concat(declared, q.found.scanner.Overlays(ctx, kept, v))
			if len(above) > 0 && needed[v.Name()] == "" {
				needed[v.Name()] = "is a backing image of " + above[0]
			}
		}
	}
}
