package placement

import (
	"cmp"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/running"
)

// Load is the memory of a host and the guests that run there.
type Load struct {
	Host string `json:"host"`
	Memory
	// Limit is the normal memory that its guests may have together, in bytes. It is 0 if unknown, as with release 0.6.0.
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
	Huge   bool   `json:"huge,omitempty"`
}

// Assigned returns the memory of the guests.
func (l Load) Assigned() (sum int64) {
	for _, g := range l.Guests {
		sum += g.Memory
	}
	return sum
}

// Apply returns a verdict with the memory of the host.
func (l Load) Apply(f Fit) Fit {
	f.Free = l.Free
	f.Limit = l.Limit
	if f.Huge {
		f.Free = l.FreeHuge
		f.Limit = l.TotalHuge
	}

	f.Assigned = 0
	f.Arriving = 0
	f.Own = 0
	count := func(g Resident) int64 {
		if g.Huge != f.Huge {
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
func (l Load) Fit(g Resident) Fit { return l.Apply(Fit{UUID: g.UUID, Memory: g.Memory, Huge: g.Huge}) }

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

// residents returns the Load without the commands in progress.
func (l Local) residents() (Load, error) {
	memory, unread := l.Memory()
	load := Load{Memory: memory}
	if l.Observe == nil {
		return load, unread
	}
	load.Limit = int64(float64(memory.Total-memory.HugePools) * l.MemoryOvercommit())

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
		size, huge, err := RequiredMemory(definition)
		return Resident{Memory: size, Huge: huge}, err
	}
	r, _ := c.statusFiles().Parse(g.XML, read) //nolint:errcheck // an alarm reports the file
	r.Name = g.Name
	r.UUID = g.UUID
	return r
}
