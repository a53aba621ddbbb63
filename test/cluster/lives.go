package cluster

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
	"virtlvm/test/fakevirt"
)

// life counts the starts and ends of a guest, from the status files of the simulated libvirt alone.
type life struct {
	name         string
	starts, ends int
	// unsure counts the starts and migrations that have failed or were cut short. Each may have got as far as the hook.
	unsure int
	// preparedOn is the host of a start that has reached the prepare hook, and has no status file yet.
	preparedOn string
}

// isUp reports whether a status file is that of a guest that has started or arrived.
func isUp(c fakevirt.Change) bool {
	return c.State != "" && c.Async != running.JobStart && c.Async != running.JobIn
}

// follow counts a change of a status file. The caller holds watch.
func (c *Cluster) follow(host string, before, after fakevirt.Change) {
	if before.UUID == "" {
		return
	}
	l := c.lives[before.UUID]
	l.name = before.Guest
	l.preparedOn = ""
	switch {
	case before.Async == running.JobStart && isUp(after):
		l.starts++
	case after.State != "":
	case before.Async == running.JobStart:
		l.unsure++
	case !isUp(before):
		if !c.isElsewhere(host, before.UUID) { // its source has ended already
			l.unsure++
		}
	case !c.isElsewhere(host, before.UUID):
		l.ends++
	case before.Async != running.JobOut:
		l.unsure++
	}
	c.lives[before.UUID] = l
}

func (c *Cluster) isElsewhere(host, uuid string) bool {
	for other, guests := range c.runs {
		for _, change := range guests {
			if other != host && change.UUID == uuid {
				return true
			}
		}
	}
	return false
}

// prepare notes that a start has reached the prepare hook.
func (c *Cluster) prepare(host string, definition []byte) {
	d, err := domain.Parse(definition)
	if err != nil {
		return
	}
	c.watch.Lock()
	defer c.watch.Unlock()
	l := c.lives[d.UUID]
	l.name = d.Name
	l.preparedOn = host
	c.lives[d.UUID] = l
}

// cutLives ends the guests of a host that has lost power. The caller holds watch.
func (c *Cluster) cutLives(host string) {
	for uuid, l := range c.lives {
		if l.preparedOn == host { // the other hosts see only its locks, and must assume that it ran
			l.unsure++
			l.preparedOn = ""
			c.lives[uuid] = l
		}
	}
	for _, change := range c.runs[host] {
		c.follow(host, change, fakevirt.Change{})
		if change.Async == running.JobOut {
			l := c.lives[change.UUID]
			l.unsure++
			c.lives[change.UUID] = l
		}
	}
}

// CompareLives returns a line for each guest whose starts and ends are not in a log exactly once. entries are newest first.
func (c *Cluster) CompareLives(entries []api.LogEntry) (differences []string) {
	c.watch.Lock()
	defer c.watch.Unlock()
	if len(c.lives) == 0 {
		return []string{"no guest has run"}
	}
	for _, uuid := range slices.Sorted(maps.Keys(c.lives)) {
		l := c.lives[uuid]
		if strings.HasPrefix(l.name, api.TestGuestPrefix) {
			continue
		}
		starts, ends, story := livesIn(entries, uuid)
		if starts < l.starts || starts > l.starts+l.unsure || ends < l.ends || ends > l.ends+l.unsure {
			differences = append(differences, fmt.Sprintf("%s has had %d starts and %d ends, and %d that are unsure; the log has %d and %d:%s",
				l.name, l.starts, l.ends, l.unsure, starts, ends, story))
		}
	}
	return differences
}

func livesIn(entries []api.LogEntry, uuid string) (starts, ends int, story string) {
	for _, e := range slices.Backward(entries) {
		hasHappened := e.Event || e.Result == api.AuditSucceeded
		if !hasHappened || !slices.Contains(slices.Collect(maps.Values(e.UUIDs)), uuid) {
			continue
		}
		switch e.Type {
		case api.LogLibvirtStart, api.LogGuestStarted, api.LogGuestRestarted:
			starts += max(e.Repeats, 1)
		case api.LogLibvirtStop, api.LogGuestStopped, api.LogGuestCrashed:
			ends += max(e.Repeats, 1)
		default:
			continue
		}
		story += fmt.Sprintf("\n  %s %s %s: %s", e.Time.Format("15:04:05.000"), e.Host, e.Type, e.Detail)
	}
	return starts, ends, story
}
