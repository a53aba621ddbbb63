package admin

import (
	"fmt"
	"net/url"
	"os/exec"
	"slices"
	"strings"

	"virtlvm/internal/api"
)

// shellWords returns the words that a shell makes of a line.
func shellWords(line string) []string {
	output, err := exec.Command("sh", "-fc", `printf '%s\0' `+line).Output() //nolint:noctx // it only prints
	if err != nil {
		violated("a shell cannot read the command %s: %v", line, err)
	}
	return strings.Split(strings.TrimSuffix(string(output), "\x00"), "\x00")
}

// possessions is what a guest can lose by a command.
type possessions struct {
	names []string // by which a command can mean the guest
	has   []string // such as "its automatic restart"
}

// possessions returns those of all guests, by name.
func (d remedyDay) possessions(host string) map[string]possessions {
	all := map[string]possessions{}
	for _, g := range request[api.ClusterGuests](d.administrator, host, api.RouteClusterGuests, nil).Guests {
		p := possessions{names: []string{g.Name, g.UUID}, has: []string{"its definition"}}
		if g.State == "running" {
			p.has = append(p.has, "its running state")
		}
		if g.HA != nil {
			p.has = append(p.has, "its automatic restart")
		}
		p.has = append(p.has, d.recorded(host, g.Name)...)
		for _, volume := range d.volumesOf(g.UUID) {
			p.names = append(p.names, volume)
			if d.state.Volumes[volume] != nil {
				p.has = append(p.has, "the volume "+volume)
			}
		}
		all[g.Name] = p
	}
	return all
}

// recorded returns the snapshots and the delete protection of a guest, as far as they can be read.
func (d remedyDay) recorded(host, guest string) (has []string) {
	query := "?" + url.Values{"guest": {guest}}.Encode()
	var snapshots []api.GuestSnapshot
	if d.driver.Request(host, api.RouteSnapshots+query, nil, &snapshots) == nil {
		for _, snapshot := range snapshots {
			has = append(has, "the snapshot "+snapshot.Name)
		}
	}
	var settings api.GuestSettings
	if d.driver.Request(host, api.RouteGuestSettings+query, nil, &settings) == nil && settings.Protected {
		has = append(has, "its delete protection")
	}
	return has
}

// volumesOf returns the volumes that the definitions of a guest name.
func (d remedyDay) volumesOf(uuid string) (volumes []string) {
	for _, host := range d.state.Hosts {
		for _, dom := range slices.Concat(host.Defined, host.Running) {
			if dom.UUID != uuid {
				continue
			}
			for _, disk := range dom.Disks {
				for _, layer := range disk.Layers {
					volumes = append(volumes, layer.Volume)
				}
			}
		}
	}
	return api.SortedSet(volumes)
}

// harmsBeside returns what guests have lost by a command that does not name them. One for a whole host or VG may concern any.
func harmsBeside(words []string, before, after map[string]possessions) (harms []string) {
	isWide := words[0] == "host" || words[0] == "vg" || words[0] == "cluster"
	if isWide || slices.Contains(words, "prune") {
		return nil
	}
	for _, guest := range keys(before) {
		names := func(word string) bool {
			return slices.Contains(before[guest].names, word) || strings.HasPrefix(word, guest+":")
		}
		if slices.ContainsFunc(words, names) {
			continue
		}
		for _, lost := range before[guest].has {
			if !slices.Contains(after[guest].has, lost) {
				harms = append(harms, fmt.Sprintf("guest %s has lost %s", guest, lost))
			}
		}
	}
	return harms
}
