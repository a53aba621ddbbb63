package restore

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/cluster/placement"
	backuprestore "virtlvm/internal/command/backup/restore"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
)

// hosts distributes the restores, and names what no backup can bring to a guest's host.
type hosts struct {
	deps.Deps
	all      []backuprestore.Readiness
	promised map[string]int64 // memory by host, in bytes
}

// outside is what a guest needs besides its backup.
type outside struct {
	media   []domain.Disk
	secrets []string
	devices bool
}

func outsideOf(g saved) (o outside) {
	o.secrets = backuprestore.SecretsOf(g.Manifest)
	o.devices = bytes.Contains(g.definition, []byte("<hostdev "))
	dom, err := domain.Parse(g.definition)
	if err != nil {
		return o // its restore reports that
	}
	for _, tpm := range dom.TPMs {
		if tpm.Secret != "" {
			o.secrets = append(o.secrets, tpm.Secret)
		}
	}
	for _, d := range dom.Disks {
		if slices.Contains([]string{"cdrom", "floppy", "kernel", "initrd"}, d.Device) && !d.Source.Empty() {
			o.media = append(o.media, d)
		}
	}
	return o
}

func survey(ctx context.Context, d deps.Deps, from source, guests []saved) *hosts {
	n := backuprestore.Needs{Remote: from.remote.Remote}
	for _, g := range guests {
		o := outsideOf(g)
		for _, m := range o.media {
			n.Files = append(n.Files, m.Source.Path)
		}
		n.Files = append(n.Files, g.file)
		n.Secrets = append(n.Secrets, o.secrets...)
	}
	n.Files = slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(n.Files))), func(path string) bool { return path == "" })
	if n.Remote != "" && len(guests) > 0 {
		if latest := slices.MaxFunc(guests, func(a, b saved) int { return a.Created.Compare(b.Created) }); latest.Dir != "" {
			n.Chains = []string{latest.Dir}
		}
	}
	h := &hosts{Deps: d, all: n.Survey(ctx, d), promised: map[string]int64{}}
	for i, r := range h.all {
		hasAnyBackup := slices.ContainsFunc(guests, func(g saved) bool { return !slices.Contains(r.Missing, g.file) })
		if r.Problem == "" && from.dir != "" && !hasAnyBackup {
			h.all[i].Problem = "it does not have the backups in " + from.dir
		}
		if h.all[i].Problem != "" {
			api.Warn(ctx, api.WarnPlacement, r.Host, "%s restores no guest: %s", r.Host, h.all[i].Problem)
		}
	}
	return h
}

// expectNetwork counts a network that a host gets before the restores begin.
func (h *hosts) expectNetwork(host, name string) {
	for i, r := range h.all {
		if r.Host == host {
			h.all[i].Networks = append(r.Networks, name)
		}
	}
}

// noteSecrets names each secret that the guests to be restored need, and the hosts that lack it.
func (p *planner) noteSecrets(guests []saved) {
	users := map[string][]string{}
	for _, g := range guests {
		isRestored := func(a api.GuestAccount) bool { return a.UUID == g.UUID && a.State == api.AccountRestored }
		if p.exists(g) && !slices.ContainsFunc(p.plan.Guests, isRestored) {
			continue
		}
		for _, id := range api.SortedSet(outsideOf(g).secrets) {
			users[id] = append(users[id], g.name)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(users)) {
		var lacking []string
		for _, r := range p.hosts.all {
			if slices.Contains(r.Missing, id) {
				lacking = append(lacking, r.Host)
			}
		}
		text := fmt.Sprintf("secret %s is needed by %s", id, strings.Join(users[id], ", "))
		if len(lacking) > 0 {
			text += ", and is missing on " + strings.Join(lacking, ", ")
		}
		p.note("%s", text)
	}
}

// choose selects the host that lacks the least for a guest, and then the one with the smallest share of its memory promised.
func (h *hosts) choose(ctx context.Context, g saved, mapped map[string]string) (host, problem string) {
	o := outsideOf(g)
	keys := backuprestore.SecretsOf(g.Manifest)
	memory, _, err := placement.RequiredMemory(g.definition)
	if err != nil {
		api.Warn(ctx, api.WarnPlacement, "", "guest %s is placed regardless of its memory: %v", g.name, err)
	}
	var best backuprestore.Readiness
	var bestRank []float64
	problem = "no host can read its backup"
	for _, r := range h.all {
		if r.Problem != "" || slices.Contains(r.Missing, g.file) {
			continue
		}
		if lacking := r.Lacks(keys); len(lacking) > 0 {
			problem = fmt.Sprintf("no host has the secret %s of its disks; define it with %s and %s",
				strings.Join(lacking, " or "), api.Advise("virsh secret-define"), api.Advise("virsh secret-set-value"))
			continue
		}
		rank := []float64{
			float64(len(r.Lacks(o.secrets)) + len(missingNetworks(r, g, mapped))), 0,
			float64(h.promised[r.Host]+memory+1) / float64(r.Memory.Free+1),
		}
		if !g.Rules().Allows(r.Host) {
			rank[1] = 1
		}
		if current := g.damage.current; current.Defined && !current.Registered && current.Host == r.Host {
			rank[0] = -1 // only that host may know the disks that the backup lacks
		}
		if bestRank == nil || slices.Compare(rank, bestRank) < 0 {
			best = r
			bestRank = rank
		}
	}
	if bestRank == nil {
		return "", problem
	}
	h.promised[best.Host] += memory + 1
	if lacks := h.lacks(ctx, best, g, mapped); len(lacks) > 0 {
		api.Warn(ctx, api.WarnOther, best.Host, "guest %s comes without %s", g.name, strings.Join(lacks, ", "))
	}
	return best.Host, ""
}

func missingNetworks(r backuprestore.Readiness, g saved, mapped map[string]string) []string {
	return slices.DeleteFunc(domainedit.Networks(g.definition), func(name string) bool {
		return name == "" || mapped[name] != "" || slices.Contains(r.Networks, name)
	})
}

// lacks lists what a guest does not get on a host.
func (h *hosts) lacks(ctx context.Context, r backuprestore.Readiness, g saved, mapped map[string]string) (all []string) {
	o := outsideOf(g)
	for _, name := range missingNetworks(r, g, mapped) {
		all = append(all, "network "+name+" (see --map-network)")
	}
	for _, id := range r.Lacks(o.secrets) {
		all = append(all, "secret "+id)
	}
	for _, m := range o.media {
		_, exists, err := h.GuestDisks().VolumeOf(ctx, &domain.Domain{Name: g.name}, m)
		isVolume := err == nil && exists
		isFile := m.Source.Path != "" && !slices.Contains(r.Missing, m.Source.Path)
		if !isVolume && !isFile {
			all = append(all, fmt.Sprintf("the %s %s", m.Device, m.Source))
		}
	}
	for _, d := range g.Lacks() {
		if slices.ContainsFunc(g.Settings.Excluded, func(e backupdir.ExcludedDisk) bool { return e.Target == d.Target }) {
			all = append(all, fmt.Sprintf("the content of disk %s, which is empty", d))
		} else {
			all = append(all, fmt.Sprintf("the content of disk %s", d))
		}
	}
	if o.devices {
		all = append(all, "its host devices, unless "+r.Host+" has the same")
	}
	return all
}
