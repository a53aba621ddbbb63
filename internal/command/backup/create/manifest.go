package create

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/access"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/objects"
)

// censusTimeout is how long a backup waits for the lists of guests of the other hosts.
const censusTimeout = 5 * time.Second

// newManifest describes the guest with its settings and its cluster. What cannot be read is a warning, because it must
// not prevent a backup.
func (k backupCreate) newManifest(ctx context.Context, key string, p createPlan, src source) backupdir.Manifest {
	m := backupdir.Manifest{
		ID: p.ID, Guest: src.Name, UUID: p.UUID, Host: k.Host, Command: key, Created: k.Now().UTC(),
		Running: p.Running, Agent: src.agent, Excluded: src.excluded, Omitted: src.omitted, OperatorPolicy: p.Operator.Policy,
	}
	if p.Scheduled != nil {
		m.Policy = p.Scheduled.Policy
		m.Due = p.Scheduled.Due
	}
	for _, d := range src.disks {
		m.Disks = append(m.Disks, d.Disk)
	}
	e, registered := k.Registry.Lookup(p.UUID)
	m.Registered = &registered
	if e.Guest != nil && e.Guest.HA != nil {
		ha := e.Policy()
		rules := e.Rules()
		m.HA = &api.HAArgs{
			Guest: src.Name, Priority: &ha.Priority, Hosts: &rules.Hosts, MaxRestarts: &ha.MaxRestarts,
			Apart: &rules.Apart, Delay: &ha.Delay,
		}
	}
	stored, err := k.Policies().ReadIfListed(ctx)
	tolerate.Warn(ctx, "record the policies and the excluded disks in the backup", err)
	m.Cluster = k.describeCluster(ctx, stored)
	m.Cluster.PoliciesUnknown = err != nil
	m.Cluster.Settings = k.Settings.Own()
	m.Cluster.Access = k.describeAccess(ctx, stored.Volume)
	own, err := k.Records().Read(ctx, p.UUID, "")
	tolerate.Warn(ctx, "record the delete protection and the freeze setting in the backup", err)
	m.Settings = backupdir.Settings{
		Protected: own.Protected(), NoFreeze: own.NoFreeze(), Excluded: k.excludedVolumes(ctx, src, stored.Guests[p.UUID]),
	}
	if e.Guest != nil {
		m.Settings.Rules = e.Guest.LastingRules()
	}
	return m
}

// describeAccess returns the grants in the record of the cluster, which is zero if there is none.
func (k backupCreate) describeAccess(ctx context.Context, clusterRecord model.Volume) backupdir.Access {
	if clusterRecord.ID.VG == "" {
		return backupdir.Access{}
	}
	grants, err := access.Read(ctx, k.Records())
	err = cmp.Or(err, checkFits(grants))
	tolerate.Warn(ctx, "record the grants in the backup", err)
	if err != nil || len(grants) == 0 {
		return backupdir.Access{}
	}
	return backupdir.Access{Grants: grants, VG: clusterRecord.ID.VG}
}

// networkOf returns the filters and networks that a definition refers to.
func (k backupCreate) networkOf(ctx context.Context, definition []byte) objects.Set {
	set, err := objects.Files(k.Resolver.Root).SetOf(string(definition))
	err = cmp.Or(err, checkFits(set))
	if err != nil {
		tolerate.Warn(ctx, "record the network filters and networks in the backup", err)
		return objects.Set{}
	}
	return set
}

// checkFits refuses a part of a manifest that could make the manifest too large to be read.
func checkFits(part any) error {
	const most = backupdir.MaxManifest / 8
	data, err := json.Marshal(part)
	if len(data) > most {
		return fmt.Errorf("they take more than %s", api.FormatSize(most))
	}
	return err
}

// excludedVolumes describes the plain disks on managed volumes that backup.exclude leaves out.
func (k backupCreate) excludedVolumes(ctx context.Context, src source, g policy.Guest) (all []backupdir.ExcludedDisk) {
	excluded, err := k.GuestDisks().ExcludedDisks(ctx, src.Domain, g)
	tolerate.Warn(ctx, "record the excluded disks in the backup", err)
	for _, drive := range src.Drives {
		i := slices.IndexFunc(src.Disks, func(d domain.Disk) bool { return d.Target == drive.Target && d.Role == model.RoleWritable })
		if i < 0 || drive.Device != "disk" || !slices.Contains(excluded, drive.Target) {
			continue
		}
		d, err := k.readDisk(ctx, src, src.Disks[i])
		if api.KindOf(err) != api.KindUnsupported { // that may be why it is excluded
			tolerate.Warn(ctx, "record the excluded disk "+drive.Target+" in the backup", err)
		}
		if err == nil && len(d.volumes) > 0 && d.chain[0].Keys.Length == 0 {
			all = append(all, backupdir.ExcludedDisk{
				Target: d.Target, Bus: drive.Bus, VG: d.volumes[0].VG, VirtualSize: d.VirtualSize, Thin: d.Thin,
			})
		}
	}
	return all
}

func (k backupCreate) describeCluster(ctx context.Context, stored policy.Document) (c backupdir.Cluster) {
	for _, name := range slices.Sorted(maps.Keys(stored.Policies)) {
		c.Policies = append(c.Policies, stored.Policies[name])
	}
	ctx, cancel := context.WithTimeout(ctx, censusTimeout)
	defer cancel()
	all, err := k.Lookup().Everywhere(ctx, lookup.Query{Brief: true, Bare: true})
	if err := cmp.Or(err, all.Err()); err != nil {
		tolerate.Warn(ctx, "record the list of the cluster's guests in the backup", err)
		return c
	}
	names := map[string]string{}
	for _, found := range all.Copies {
		names[found.UUID] = found.Name
	}
	for _, e := range k.Registry.Entries() {
		names[e.UUID] = cmp.Or(names[e.UUID], e.Name)
	}
	for uuid, g := range stored.Guests {
		if !slices.Contains(all.Answered, g.Host) {
			names[uuid] = cmp.Or(names[uuid], g.Name)
		}
	}
	// No restore brings a temporary guest back, and each would make a new list.
	maps.DeleteFunc(names, func(uuid, name string) bool { return uuid != "" && strings.HasPrefix(name, api.TestGuestPrefix) })
	if _, unreadable := names[""]; !unreadable { // an unreadable definition has no UUID
		c.Hosts = all.Answered
		c.Guests = slices.Sorted(maps.Keys(names))
		c.Names = names
	}
	return c
}
