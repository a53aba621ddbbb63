package overview

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/disk/seed"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/peer/hosts"
)

// A guest agent that hangs must neither delay the listing nor occupy all of libvirt's workers.
const (
	addressTimeout = 8 * time.Second
	addressQueries = 4
)

type resourcesQuery struct {
	Names []string `json:"names"`
	// Brief omits the addresses, for which a host asks libvirt and the guest agents.
	Brief bool `json:"brief,omitempty"`
}

// Resources answers api.RouteGuestResources. The host with the current copy of a guest describes it.
func (c *Cluster) Resources(ctx context.Context, guest string, tags ...string) ([]api.GuestResources, error) {
	ctx = view.Ensure(ctx)
	current, err := c.Lookup.CurrentCopies(ctx, guest)
	if err != nil {
		return nil, err
	}
	filter := api.GuestFilter{Tags: tags}
	current = slices.DeleteFunc(current, func(g lookup.Copy) bool { return !filter.Admits(g.Name, g.UUID, g.Tags) })
	all := c.describeAll(ctx, current, false)
	var drives []api.GuestDrive
	for _, r := range all {
		drives = append(drives, r.Drives...)
	}
	volumes, unlisted := c.Volumes.DriveVolumes(ctx, drives)
	for i, r := range all {
		all[i].Problem = cmp.Or(r.Problem, problem(unlisted))
		for j := range r.Drives {
			measure(&r.Drives[j], r.UUID, volumes)
			identify(&r.Drives[j], r.UUID, volumes)
			r.Drives[j].Template = templateBelow(r.Drives[j].Source, volumes)
		}
	}
	c.describeCopies(ctx, all, volumes)
	return all, nil
}

// describeAll asks the host of each copy, with one request for all its guests. The drives have no sizes yet.
func (c *Cluster) describeAll(ctx context.Context, copies []lookup.Copy, brief bool) []api.GuestResources {
	names := map[string][]string{}
	for _, g := range copies {
		names[g.Host] = append(names[g.Host], g.Name)
	}
	group := c.group(slices.Collect(maps.Keys(names)))
	answers, missing := hosts.Each(ctx, group, func(ctx context.Context, host string) (map[string]api.GuestResources, error) {
		q := resourcesQuery{names[host], brief}
		if host == c.Host {
			return c.localResources(ctx, host, q)
		}
		return callResources.Do(ctx, c.Peers, host, q)
	})

	all := []api.GuestResources{}
	for _, g := range copies {
		described, answered := answers.Of(g.Host)
		r := described[g.Name]
		r.Name = g.Name
		r.UUID = g.UUID
		if !answered {
			r.Problem = fmt.Sprintf("cannot ask %s: %s", g.Host, problem(missing.Of(g.Host)))
		}
		all = append(all, r)
	}
	return all
}

// identify adds the identity of a drive's disk. One that is not assigned belongs to the guest that writes to it.
func identify(d *api.GuestDrive, uuid string, volumes map[string]api.Volume) {
	d.Disk = volumes[d.Source].Disk
	if d.Disk.ID != "" && !d.Disk.Assigned && !d.Shared {
		d.Disk.Owner = uuid
	}
}

// templateBelow returns the first template in the backing chain of a volume, or nil.
func templateBelow(top string, volumes map[string]api.Volume) *api.DriveTemplate {
	v := volumes[top]
	for range len(volumes) { // tags can form a loop
		v = volumes[v.Backing]
		if v.Template {
			return &api.DriveTemplate{Name: v.TemplateName, Volume: v.Name, Replaced: v.Replaced}
		}
		if v.Backing == "" {
			break
		}
	}
	return nil
}

// measure adds the sizes of a drive. A template does not count, because several guests share it.
func measure(d *api.GuestDrive, uuid string, volumes map[string]api.Volume) {
	top, counted := volumes[d.Source], map[string]bool{}
	if d.Size = top.VirtualSize; d.Format == storage.Raw {
		d.Size = top.Size
	}
	for v := top; !counted[v.Name] && (v.Name == top.Name || slices.Contains(v.Tags, model.TagLayer+uuid)); v = volumes[v.Backing] {
		counted[v.Name] = true
		if d.Allocated += v.Size; top.Used > 0 {
			d.Used += cmp.Or(v.Used, v.Size)
		}
	}
}

func (c *Cluster) localResources(ctx context.Context, _ string, q resourcesQuery) (map[string]api.GuestResources, error) {
	ctx, cancel := context.WithTimeout(ctx, addressTimeout)
	defer cancel()
	described := make([]api.GuestResources, len(q.Names))
	here := c.Lookup.Host
	var selection lookup.Query
	if len(q.Names) == 1 {
		selection.Name = q.Names[0]
	} else {
		here = here.Frozen()
	}
	guests, err := here.Observe(selection)
	if err != nil {
		return nil, err
	}
	var queries errgroup.Group
	queries.SetLimit(addressQueries)
	for i, name := range q.Names {
		dom, running, err := here.Find(name)
		if err != nil {
			described[i].Problem = problem(err)
			continue
		}
		if described[i] = c.describe(dom); running && !q.Brief {
			compared := c.compare(name, guests.ByUUID[dom.UUID].XML)
			described[i].MACs = compared.macs
			described[i].Pending = compared.pending
			if c.Started != nil {
				described[i].RunningSince = c.Started(guests.ByUUID[dom.UUID])
			}
			queries.Go(func() error {
				described[i].Addresses, _ = c.Addresses(ctx, dom.UUID) //nolint:errcheck // the rest is known without libvirt
				return nil
			})
		}
	}
	err, all := queries.Wait(), map[string]api.GuestResources{}
	for i, name := range q.Names {
		all[name] = described[i]
	}
	return all, err
}

// comparison is what the status file and the definition of a running guest tell. It must not be modified.
type comparison struct{ macs, pending []string }

// compare parses the files of a running guest if they have changed. A transient guest has no definition.
func (c *Cluster) compare(name string, status []byte) comparison {
	definition, err := c.Lookup.Document(name)
	if err != nil {
		c.Log.Debug("cannot read the definition of a guest", "err", err)
		return comparison{macs: c.macsOf(status)}
	}
	//nolint:errcheck // the function returns none
	compared, _ := c.comparisons.Parse(slices.Concat(status, definition), func([]byte) (comparison, error) {
		return comparison{c.macsOf(status), c.pendingOf(status, definition)}, nil
	})
	return compared
}

// pendingOf returns the settings of a definition that the running guest lacks.
func (c *Cluster) pendingOf(status, definition []byte) []string {
	pending, err := domainedit.Differences(status, definition)
	if err != nil {
		c.Log.Debug("cannot compare a guest with its definition", "err", err)
	}
	return pending
}

// macsOf returns the MAC addresses in the status file of a guest.
func (c *Cluster) macsOf(status []byte) (macs []string) {
	settings, err := domainedit.Settings(status)
	if err != nil {
		c.Log.Debug("cannot read the interfaces of a guest", "err", err)
	}
	for _, i := range settings.Interfaces {
		macs = append(macs, i.MAC)
	}
	return macs
}

func (c *Cluster) describe(dom *domain.Domain) api.GuestResources {
	r := api.GuestResources{CPUs: dom.CPUs, Memory: dom.Memory}
	for _, drive := range dom.Drives {
		d := api.GuestDrive{Target: drive.Target, Device: cmp.Or(drive.Device, "disk")}
		if i := slices.IndexFunc(dom.Disks, func(disk domain.Disk) bool { return disk.Target == d.Target }); i >= 0 {
			source := dom.Disks[i].Source
			d.Source, d.Format = c.Lookup.ImageName(source), cmp.Or(source.Format, storage.Raw)
			d.Encrypted = source.Encryption != nil
			d.Seed = dom.Disks[i].Serial == seed.Serial
			d.Shared = dom.Disks[i].Role != model.RoleWritable
		}
		r.Drives = append(r.Drives, d)
	}
	return r
}
