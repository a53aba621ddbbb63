package placement

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/running"
)

// CallLoad asks a host for its Load. Use Local.LoadOf.
var CallLoad = api.PeerCall[api.None, Load]{Path: "/v1/peer/placement/load"}

// Load is the memory of a host and the guests that run there.
type Load struct {
	Host string `json:"host"`
	Memory
	// Pages are its huge pages, by their size in bytes. Release 0.6.0 has only Memory.FreeHuge.
	Pages map[int64]Pages `json:"pages,omitempty"`
	// Limit is the normal memory that its guests may have together, in bytes. It is 0 if unknown.
	Limit   int64      `json:"limit,omitempty"`
	Drained bool       `json:"drained,omitempty"`
	Guests  []Resident `json:"guests"`
	// Arriving are the guests that commands in progress are about to bring there.
	Arriving []Resident `json:"arriving,omitempty"`
}

// Resident is a running guest.
type Resident struct {
	Name   string `json:"name"`
	UUID   string `json:"uuid"`
	Memory int64  `json:"memory"`
	// Huge and PageSize are those of Pool.
	Huge     bool  `json:"huge,omitempty"`
	PageSize int64 `json:"page_size,omitempty"`
}

// Assigned returns the memory of the guests.
func (l Load) Assigned() (sum int64) {
	for _, g := range l.Guests {
		sum += g.Memory
	}
	return sum
}

// poolOf returns the kind of memory that a guest takes on this host.
func (l Load) poolOf(g Resident) Pool {
	if !g.Huge {
		return Pool{}
	}
	return Pool{Huge: true, PageSize: cmp.Or(g.PageSize, l.DefaultPage)}
}

// room returns what is free of one kind of memory, and its limit.
func (l Load) room(p Pool) Pages {
	pages, isListed := l.Pages[p.PageSize]
	switch {
	case !p.Huge:
		return Pages{Free: l.Free, Total: l.Limit}
	case !isListed && p.PageSize == l.DefaultPage:
		return Pages{Free: l.FreeHuge, Total: l.TotalHuge}
	case !isListed && l.DefaultPage == 0: // release 0.6.0 tells nothing about them
		return Pages{Free: l.Total}
	}
	return pages
}

// Apply returns a verdict with the memory of the host.
func (l Load) Apply(f Fit) Fit {
	pool := l.poolOf(f.Resident())
	room := l.room(pool)
	f.PageSize = pool.PageSize
	f.Free = room.Free
	f.Limit = room.Total

	f.Assigned = 0
	f.Arriving = 0
	f.Own = 0
	count := func(g Resident) int64 {
		if l.poolOf(g) != pool {
			return 0
		}
		f.Assigned += g.Memory
		if g.UUID == f.UUID {
			f.Own = g.Memory
			return 0
		}
		return g.Memory
	}
	for _, g := range l.Guests {
		count(g)
	}
	for _, g := range l.Arriving {
		f.Arriving += count(g)
	}
	return f
}

// Fit returns the verdict of the host's memory on a guest, which may already run there with another size.
func (l Load) Fit(g Resident) Fit {
	return l.Apply(Fit{UUID: g.UUID, Memory: g.Memory, Huge: g.Huge, PageSize: g.PageSize})
}

// AtRatio returns the load with the limit for a ratio of the memory that guests may have to that of the host.
func (l Load) AtRatio(overcommit float64) Load {
	l.Limit = int64(float64(l.Total-l.HugePools) * overcommit)
	return l
}

// With returns the load after the start of a guest that uses all its memory.
func (l Load) With(g Resident) Load {
	l.Guests = append(slices.Clip(l.Guests), g)
	return l.freeing(l.poolOf(g), -g.Memory)
}

// Without returns the load after the end of a guest that has used all its memory.
func (l Load) Without(uuid string) Load {
	i := slices.IndexFunc(l.Guests, func(g Resident) bool { return g.UUID == uuid })
	if i < 0 {
		return l
	}
	g := l.Guests[i]
	l.Guests = slices.Delete(slices.Clone(l.Guests), i, i+1)
	return l.freeing(l.poolOf(g), g.Memory)
}

// freeing returns the load with more free memory of one kind.
func (l Load) freeing(p Pool, bytes int64) Load {
	pages, isListed := l.Pages[p.PageSize]
	switch {
	case !p.Huge:
		l.Free += bytes
	case isListed:
		pages.Free += bytes
		l.Pages = maps.Clone(l.Pages)
		l.Pages[p.PageSize] = pages
	case p.PageSize == l.DefaultPage:
		l.FreeHuge += bytes
	}
	return l
}

// Overcommit describes by how much the running guests exceed the limit, or returns "".
func (l Load) Overcommit() string {
	l.Arriving = nil
	f := l.Apply(Fit{})
	if f.Limit == 0 || f.Assigned <= f.Limit {
		return ""
	}
	return fmt.Sprintf("%s assigned, and the limit is %s", api.FormatSize(f.Assigned), api.FormatSize(f.Limit))
}

// Load returns that of this host. With an error, it has what could be read.
func (l Local) Load() (Load, error) {
	load, err := l.residents()
	load.Drained = l.Mark.Drained() || (l.GoingDown != nil && l.GoingDown())
	load.Arriving = l.Parsed.arriving(load.Guests, l.Now)
	return load, err
}

// LoadOf asks another host for its load. Release 0.6.0 states no limit, so that follows from its memory and the cluster's ratio.
func (l Local) LoadOf(ctx context.Context, peers api.Caller, host string) (Load, error) {
	load, err := CallLoad.Do(ctx, peers, host, api.None{})
	if err != nil || load.Limit != 0 {
		return load, err
	}
	load.HugePools = load.FreeHuge
	for _, g := range load.Guests {
		if g.Huge {
			load.HugePools += g.Memory
		}
	}
	return load.AtRatio(l.MemoryOvercommit()), nil
}

// residents returns the Load without the commands in progress.
func (l Local) residents() (Load, error) {
	memory, unread := l.Memory()
	load := Load{Memory: memory, Pages: readPages(l.Host.Resolver.Root, memory.Total)}
	if l.Observe == nil {
		return load, unread
	}
	load = load.AtRatio(l.MemoryOvercommit())

	snapshot, err := l.Observe()
	for _, g := range snapshot.ByUUID {
		if g.Alive != running.Gone {
			load.Guests = append(load.Guests, l.Parsed.resident(g))
		}
	}
	slices.SortFunc(load.Guests, func(a, b Resident) int { return cmp.Compare(a.Name, b.Name) })
	return load, cmp.Or(unread, err)
}

// resident returns a guest with its present size, which is 0 if its status file is invalid.
func (c *Cache) resident(g running.Guest) Resident {
	read := func([]byte) (Resident, error) {
		definition, err := g.Definition()
		if err != nil {
			return Resident{}, err
		}
		return ResidentOf(definition)
	}
	r, _ := c.statusFiles().Parse(g.XML, read) //nolint:errcheck // an alarm reports the file
	r.Name = g.Name
	r.UUID = g.UUID
	return r
}
